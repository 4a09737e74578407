"""Chooses, starts and limits the kernel in which a notebook runs.

`environment` finds the course's own Python, and `kernel` starts a kernel there. Inside that kernel, `kernel_launcher` traces the
cells' files, and `kernel_plots` describes their plots. `output_limit` stops a cell that prints too much, and
`late_output` adds what a cell prints after its end.

On Linux, a kernel is forked from one of the warm `parents`, which has made the notebook's `opening_imports`. A parent's own code is
`fork_server`, and `early_start` starts one before it is needed.
"""
