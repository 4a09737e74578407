"""Records Jupyter's widgets for a page, which has no kernel.

`trees` reads a widget from the state that Jupyter saves. `stitching.widget_drawing` shows it in a page.

While a notebook runs, `client` plays the browser's part. After the last cell, its `recorder` moves the controls through the states
of a `plan`, with the help of `in_kernel`, and keeps what the widget shows in each.
"""
