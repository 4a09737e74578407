# This book is built by Sphinx (conf.py). Jupyter Book 2 reads this file instead, and the plugin stops it.
# Otherwise it would report success without making a site.
version: 1
project:
  plugins: [needs-sphinx.mjs]
