"""Finds out which files a run changes, puts the author's own files back, and keeps a run from continuing an earlier one.

`record` is what other packages ask about a run. `run_watch` finds the changed files, `verdicts` judges them, and `run_record` sorts
them into that record. Where the tracer is blind, `writing_code` guesses from the code, and `precautions` copies files in advance.
`originals` guards the author's files, and `restore` puts them back from the `backups`. `products` tells them from the files of
earlier runs. `leftovers` sets aside the databases and logs among those, which `additions` finds. `stores` recognises the databases
of several files.
"""
