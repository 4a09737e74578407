// Jupyter Book 2 loads its plugins before it does anything else (see myst.yml).
console.error("This book is made for Sphinx, not for Jupyter Book 2: build it with `python -m bookstitch build`.");
process.exit(1);
