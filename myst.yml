# This book is built by Jupyter Book 1 (_config.yml). Jupyter Book 2 reads this file instead, and the plugin stops it.
# Otherwise it would report success without making a site, or offer to rewrite the book's files.
version: 1
project:
  plugins: [book/needs-jupyter-book-1.mjs]
