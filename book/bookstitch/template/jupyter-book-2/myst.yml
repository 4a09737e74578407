version: 1
project:
  title: My executed book
  plugins: [bookstitch.mjs]
  toc:
    - file: index.md
    # To add a chapter, write `chapter.md`, and add `- file: chapter.md` here.
    # The notebooks are hidden pages, from which the markers take their cells.
    - pattern: demos/[0-9]*.{ipynb,md}
      hidden: true
site:
  template: book-theme
