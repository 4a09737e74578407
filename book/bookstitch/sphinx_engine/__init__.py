"""Connects the other packages to Sphinx and Jupyter Book 1: the build's events, the theme and the commands.

`extension` lists the events of a build in order. `chapters` finds the notebooks that are pages, and `myst_nb_pages` deals with
those that are left to MyST-NB. `report` shows the progress, and `speedups` makes Sphinx quicker.
`textbook_blocks` fits in the extensions for theorems and numbered exercises.

A book with a `myst.yml` gets the `myst_spellings` and the `myst_nodes` of Jupyter Book 2.

`theme` and `language` set up the pages. `menu` tidies an adopted course's titles, `title_copies` gives them to the search and other
links, and `sidebar` draws the menu. `bibliography` lets citations come from BibLaTeX.

`commands` and `preview` serve the command line, the latter with `preview_jobs` and `drafts`.
"""
