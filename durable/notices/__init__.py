"""Tells a notebook what its cells would not show: that a result or an error is old, or that work goes on out of sight.

In a notebook, code changes under running executions, and a cell that runs again finds the work of its last run. Each notice is one
line that names the cure. A notice never changes what runs, and a cell with nothing to report prints nothing.

`durable.opening` imports this package only under IPython, so other programs pay nothing for it.

Read in this order: `cell` (what is said, and when), `code_digests` and `class_shapes` (what counts as a change of code),
`code_history` (which code made each result), `recorder` (which writes that down), `watcher` (what one runtime sees),
`leftover_threads` (functions that outlive their runtime), `starting` (the way in).
"""
