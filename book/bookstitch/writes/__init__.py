"""Finds out which files a run changes, and puts the author's own files back.

`record` is what other packages ask about a run. `run_watch` finds the changed files, and `run_record` sorts them into that record.
Where the tracer is blind, `writing_code` guesses from the code. `originals` guards the author's files with `backups`, and
`products` tells them from the files of earlier runs. `stores` recognises the databases whose files must not be put back.
"""
