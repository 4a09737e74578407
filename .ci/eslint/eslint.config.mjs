// ESLint's recommended rules, for every script that git does not ignore. `nox -s lint` runs it from the repository's root.
import { resolve } from "node:path";
import js from "@eslint/js";
import { defineConfig, globalIgnores, includeIgnoreFile } from "eslint/config";
import globals from "globals";

const fromSphinx = { MathJax: "readonly", Scorer: "readonly", Search: "readonly" };

export default defineConfig(
  includeIgnoreFile(resolve(".gitignore")),
  globalIgnores(["tests/released/"]), // what a release left behind is never edited
  js.configs.recommended,
  { rules: { radix: "error" } }, // without it, parseInt reads "0x" as the start of a hexadecimal number
  { files: ["**/*.js"], languageOptions: { sourceType: "script", globals: { ...globals.browser, ...fromSphinx } } },
  { files: ["**/*.mjs"], languageOptions: { globals: globals.nodeBuiltin } },
  // These modules end in .js because some servers do not know .mjs.
  { files: ["**/live-worker.js", "**/jupyterlite-pyodide.js"], languageOptions: { sourceType: "module" } },
);
