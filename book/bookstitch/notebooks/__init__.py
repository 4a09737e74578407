"""Finds the notebooks, runs those that are out of date, and keeps their results.

`discovery` reads the notebooks. `cache_keys` and `inputs` decide whether a result is stale, and `file_tracer` notes the files
that a run used. `scheduler` runs the stale notebooks side by side, `runner` runs one of them in a `kernel`, and `leaks` checks
what it printed.
"""
