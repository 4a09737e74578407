"""Builds a book with Sphinx or Jupyter Book 1.

`extension` lists the events of a build in order, and `page_discovery` tells pages from notebooks. `stitch` replaces the markers
with what `render` makes of a notebook, helped by `mime_types`, `links`, `headings` and `gallery`. `line_wrapping` wraps long
listings.

`chapters` finds the notebooks that are pages themselves, which `page_parser` reads, with `copy_links` for a README.
`menu` tidies their titles in an adopted course, and `title_copies` gives the search and the other links those titles.
`slides` lets a chapter present itself.

Demos and chapters alike go through `notebook_tokens`, and then through `renderer`, with `blocks` and `anchors`.

`private_pages` and `linked_files` keep private files out of the site, and `public_copies` a teacher's solutions. `site_plan` lists
the site's files, and `site_update` deletes those that have left it.

`incremental` decides what a second build must redo, `speedups` and `sidebar` make it quick, and `report` says where it is.
`widget_nodes` puts widgets into a page, and `directive_cache` gives a directive its result.
`commands` and `preview` serve `python -m bookstitch`, the latter with `preview_jobs` and `drafts`.
"""
