"""Finds the notebooks, and runs those that are out of date.

`discovery` reads the notebooks and their `cell_options`, and `cache_keys` and `inputs` say what their results depend on.
`scheduler` runs the stale notebooks side by side, `runner` runs one of them in a `kernel` (which `kernel_launcher` starts), and
`leaks` checks what it printed.
"""
