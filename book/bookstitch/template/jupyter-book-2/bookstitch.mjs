// Loads bookstitch's plugin for Jupyter Book 2, which is part of the Python package. Keep this file beside myst.yml.
import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";

// The Python that BOOKSTITCH_PYTHON names, or else the one beside Jupyter Book, or else the one on the PATH.
const beside = process.argv[1].replace(/\/lib(64)?\/python[^/]*\/site-packages\/.*/, "/bin/python3");
const python = process.env.BOOKSTITCH_PYTHON ?? (beside !== process.argv[1] && existsSync(beside) ? beside : "python3");
const found = spawnSync(python, ["-P", "-c", "from bookstitch.mystmd import PLUGIN; print(PLUGIN.as_uri())"], { encoding: "utf8" });
if (found.status !== 0) {
  console.error(`This book needs bookstitch, which ${python} cannot import: install it, or set BOOKSTITCH_PYTHON.`);
  process.exit(1); // after an exception, Jupyter Book would build the book without its demos
}
const { plugin } = await import(found.stdout.trim());
export default plugin(python, new URL(".", import.meta.url));
