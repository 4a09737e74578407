"""Publishes a book: notebook downloads, JupyterLite, the PDF, and the workflow for GitHub Pages.

- `notebook_links` lets a reader download a demo as `.ipynb`, or open it in JupyterLite, Colab or Binder.
- `notebook_files` chooses the data and modules that go with a notebook, and `archive` zips them for students.
- `jupyterlite` puts JupyterLite into the site, with the `jupyterlite_files`.
- `pdf` prints the site in the order of `contents`, with all its `printed_tabs`, and a `printed_index`.
- `pdf_record` keeps a PDF until something in it changes.
- `printed_solutions` moves the solutions of a handout to its back.
- `mathjax` gives the site its own copy of MathJax.
- `edition` gives the commit, the date and the versions of a build.
- `extension` joins these to Sphinx.
- `github_pages` gives a book the workflow that publishes it, and `versions` pins the packages that it installs.
"""
