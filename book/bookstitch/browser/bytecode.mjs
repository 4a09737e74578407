// node bytecode.mjs PYODIDE BYTECODE.py CODE TARGET MODULE...: have the browser's Python call `pack` in bytecode.py.
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";

const [pyodide, script, code, target, ...modules] = process.argv.slice(2);
const { loadPyodide } = await import(pathToFileURL(join(pyodide, "pyodide.mjs")));
const indexURL = pyodide + "/";
try {
  // Columns are of no use in a traceback without source, and they compress badly. Line numbers stay.
  const packer = await loadPyodide({ indexURL, env: { PYTHONNODEBUGRANGES: "1" } });
  for (const [name, folder] of Object.entries({ pyodide, code, target })) packer.mountNodeFS(`/${name}`, folder);
  packer.runPython(readFileSync(script, "utf8"));
  packer.runPython("import gc; gc.disable()"); // syntax trees have no cycles
  packer.globals.set("modules", packer.toPy(modules));
  packer.runPython('pack(Path("/pyodide/python_stdlib.zip"), Path("/code"), modules, Path("/target"))');
  process.exit(0);
} catch (error) {
  console.error(error.message);
  process.exit(1);
}
