"""Turns a notebook or a page into Sphinx's nodes.

`page_parser` reads a chapter. For a demo, `stitch` replaces the marker with one of the `boxes`, or with a card of the `gallery`.
Both kinds go through `notebook_tokens`, and then through `renderer`, which gets help with:

- outputs: `mime_types`, `alt_text`, `widget_nodes` and `line_wrapping`;
- prose: `headings`, and `textbook` for figures, theorems and references;
- addresses: `links`, `anchors`, and `copy_links` for a README.

`downloads`, `editable_cells` and `slides` add what a reader can press. `directive_cache` gives a directive its result.
"""
