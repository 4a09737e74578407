"""What a book offers besides its pages, and how it gets to its readers.

- `notebook_links` lets a reader download a demo as `.ipynb`, or open it in JupyterLite, Colab or Binder.
- `jupyterlite` puts JupyterLite into the site, and `pdf` prints the site in the order of its `contents`.
- `extension` joins these to Sphinx.
- `github_pages` gives a book the workflow that publishes it.
"""
