"""Takes the solutions and hidden tests out of a notebook, by the marks of nbgrader and otter.

`public_version` makes the notebook that students get. `nbgrader_marks` and `otter_marks` find each grader's marks, and `regions`
cuts out the lines between two marks. `nbgrader_config` reads a course's own delimiters.
"""
