"""Finds the notebooks, and runs those that are out of date.

`discovery` reads the notebooks and their `cell_options`, and `cache_keys` and `inputs` say what their results depend on.
`scheduler` runs the stale notebooks side by side, `runner` runs one of them in a `kernel` (which `kernel_launcher` starts), and
`leaks` checks what it printed.

For chapters, `named_files` finds their data, `ordering` keeps their writes in the book's order, and `originals` puts back what
they overwrite. `endless` finds the cells that must not run, and `failures` remembers why a notebook could not run.

`public` hands a notebook to the site, after `assignments` has removed the `regions` that `nbgrader_marks` and `otter_marks` find.
`nbgrader_config` reads a course's own delimiters, and `solution_files` says which files of a solution students get.
"""
