// Jupyter Book 2 loads its plugins before it does anything else (see myst.yml).
console.error("This book needs Jupyter Book 1, not 2: build it with `python3 noxfile.py -s book`.");
process.exit(1);
