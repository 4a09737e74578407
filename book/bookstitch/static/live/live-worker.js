// The one Python behind all live figures, exercises and editable cells of a page. It is sent {id, told, catalog}, and answers
// {id, ok} or {id, error}. While it loads, it says {got, all}: bytes so far, and bytes to come in total. Around a later download,
// it says {fetching}: the package's name or else true, and an empty string at the end.
const here = new URL("./", import.meta.url);
const plain = self.fetch.bind(self);
const PACKED = /\.(wasm|zip)$/;                         // stored gzipped as .bin, so that no host has to compress it
const REPEATABLE = ["open", "check", "judge"];          // these requests may be carried out again, once a missing package is loaded
const LINE_AFTER_FRAMES = /^ {2}File ".*\n(?: .*\n)*(.*)/gm;   // in a Python traceback, the last such line names the error
let got = 0, all = 0, edition = "";
let catalog = {};                                       // the book's translations, as in live.js
const translate = (message, values) => (catalog[message] ?? message).replace(/\{(\w+)\}/g, (whole, name) => values[name] ?? whole);
const notLoaded = (name, { status }) => new Error(translate("{name} could not be loaded (HTTP {status})", { name, status }));

async function load(url) {
  const name = String(url).split("/").pop();
  const answer = await plain(new URL(PACKED.test(name) ? `${name}.bin?${edition}` : `${name}?${edition}`, here));
  if (!answer.ok) throw notLoaded(name, answer);
  const counted = answer.body.pipeThrough(new TransformStream({
    transform(chunk, out) { got += chunk.byteLength; postMessage({ got, all }); out.enqueue(chunk); },
  }));
  if (!PACKED.test(name)) return new Response(counted);
  const headers = name.endsWith(".wasm") ? { "content-type": "application/wasm" } : {};
  return new Response(counted.pipeThrough(new DecompressionStream("gzip")), { headers });
}

function download(address) {                           // an import cannot await, so this blocks the worker
  const request = new XMLHttpRequest();
  request.open("GET", new URL(`${address}?${edition}`, here), false);
  request.responseType = "arraybuffer";
  postMessage({ fetching: address.match(/([^/-]+)-[^/]*\.whl$/)?.[1] ?? true });
  try { request.send(); } finally { postMessage({ fetching: "" }); }
  if (request.status !== 200) throw new Error(`HTTP ${request.status}`);
  return new Uint8Array(request.response);
}

async function boot() {
  const about = await plain(new URL("live.json", here), { cache: "no-cache" });   // its edition is in all other addresses
  if (!about.ok) throw notLoaded("live.json", about);
  let lock, modules, distribution;
  ({ edition, bytes: all, lock, modules, distribution } = await about.json());
  got = 0;
  self.fetch = load;                                   // Pyodide asks for its parts through it
  const code = load("code.zip").then((answer) => answer.arrayBuffer());
  code.catch(() => {});                                // reported below, where it is awaited
  const imports = ["pyodide.js", "pyodide.asm.js"].map((name) => import(new URL(`${name}?${edition}`, here)));
  const [{ loadPyodide }, { default: createPyodideModule }] = await Promise.all(imports);
  const python = await loadPyodide({ createPyodideModule, indexURL: here.href, lockFileContents: lock, packageBaseUrl: distribution || here.href });
  self.fetch = plain;
  python.unpackArchive(await code, "zip");
  python.pyimport("bookstitch.browser.on_demand").install(modules, download);
  const { install, with_packages: withPackages } = python.pyimport("bookstitch.browser.distribution");
  install(lock, (fetching) => postMessage({ fetching }));
  const { answer } = python.pyimport("bookstitch.stage");
  let cells = Promise.resolve();                       // a cell may await, and the next one must not begin meanwhile
  const run = async (message) => await withPackages(python.pyimport("bookstitch.browser.cell_runner").answer, message);
  return (told) => {
    const message = JSON.stringify(told);
    if (told.op === "run") return cells = cells.catch(() => {}).then(() => run(message));
    return REPEATABLE.includes(told.op) ? withPackages(answer, message) : answer(message);
  };
}

let ready;
onmessage = async ({ data }) => {
  const { id, told } = data;
  catalog = data.catalog ?? {};
  try {
    ready ??= boot();
    const answer = await ready.catch((error) => { ready = undefined; throw error; });   // the next press tries again
    postMessage({ id, ok: JSON.parse(await answer(told)), edition });
  } catch (error) {
    const text = String(error.message || error).trim();
    postMessage({ id, error: [...text.matchAll(LINE_AFTER_FRAMES)].pop()?.[1] ?? text });
  }
};
