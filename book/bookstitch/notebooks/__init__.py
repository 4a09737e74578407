"""Finds the notebooks, and runs those that are out of date.

`discovery` reads the notebooks and their `cell_options`, and `cache_keys` and `inputs` say what their results depend on.
`run_rules` says which of them a build runs at all.
`scheduler` runs the stale notebooks side by side, and `reasons` says why. `runner` runs one of them in a `kernel`, which
`kernel_launcher` starts in the course's `environment`. `output_limit`, `tracebacks` and `leaks` deal with what it prints,
and `kernel_plots` with what it draws.

`run_watch` finds the files that a run changes, `run_record` sorts them, and other packages ask `record` about them. Where the
tracer is blind, `named_files` and `writing_code` read the code instead. `originals` guards the author's files with `backups`, and
`products` tells them from the files of earlier runs. `ordering` keeps the writes of chapters in the book's order.

`endless` finds the cells that must not run, `failures` remembers why a notebook could not run, and `notices` mentions lesser
faults on the `console`.

`public` hands a notebook to the site, after `assignments` has removed the `regions` that `nbgrader_marks` and `otter_marks` find.
`nbgrader_config` reads a course's own delimiters, and `solution_files` says which files of a solution students get.
"""
