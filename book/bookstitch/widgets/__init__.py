"""Records Jupyter's widgets, such as sliders, and draws them for a page, which has no kernel.

`trees` reads a widget from the state that Jupyter saves. `widget_drawing` turns it into ordinary outputs, with the
`widget_controls` as HTML.

While a notebook runs, `client` plays the browser's part. After the last cell, its `recorder` moves the controls through the states
of a `plan`, with the help of `in_kernel`, and keeps what the widget shows in each.
"""
