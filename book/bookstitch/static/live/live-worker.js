// The one Python behind all live figures, exercises and editable cells of a page. It is sent {id, told, catalog}, and answers
// {id, ok} or {id, error}. An error may come with `isDownload`, if a download is its cause, and with `isFatal`, if this worker
// must be replaced. While it loads, it says {got, all}: bytes so far, and bytes to come in total, and then {hasArrived}.
// Around a later download, it says {fetching}: the package's name or else true, and an empty string at the end.
const here = new URL("./", import.meta.url);
const REPEATABLE = ["open", "check", "judge"];          // these requests may be carried out again, once a missing package is loaded
const LINE_AFTER_FRAMES = /^ {2}File ".*\n(?: .*\n)*(.*)/gm;   // in a Python traceback, the last such line names the error
let got = 0, all = 0, edition = "";
let catalog = {};                                       // the book's translations, as in live.js
let failedDownload;                                     // the error of `download` during the present request
let lastPackages;                                       // the names that the distribution was last asked for
const translate = (message, values) => (catalog[message] ?? message).replace(/\{(\w+)\}/g, (whole, name) => values[name] ?? whole);

function notLoaded(name, status) {                     // without a status, no whole answer came
  const message = status ? translate("{name} could not be loaded (HTTP {status})", { name, status })
    : translate("{name} could not be loaded. Check your connection, and try again.", { name });
  return Object.assign(new Error(message), { isDownload: true });
}

async function load(name) {
  const answer = await fetch(new URL(`${name}.bin?${edition}`, here));   // stored gzipped, so that no host has to compress it
  if (!answer.ok) throw notLoaded(name, answer.status);
  const counted = answer.body.pipeThrough(new TransformStream({
    transform(chunk, out) { got += chunk.byteLength; postMessage({ got, all }); out.enqueue(chunk); },
  }));
  return new Response(counted.pipeThrough(new DecompressionStream("gzip"))).arrayBuffer();
}

// Pyodide hides a failed download, and may then wait for ever. So it starts only when all its files have arrived.
async function loadAll() {
  const about = await fetch(new URL("live.json", here), { cache: "no-cache" });   // its edition is in all other addresses
  if (!about.ok) throw notLoaded("live.json", about.status);
  const manifest = await about.json();
  ({ edition, bytes: all } = manifest);
  const scripts = ["pyodide.js", "pyodide.asm.js"].map((name) => import(new URL(`${name}?${edition}`, here)));
  const binaries = ["pyodide.asm.wasm", "python_stdlib.zip", "code.zip"].map(load);
  const [{ loadPyodide }, { default: createPyodideModule }, wasm, library, code] = await Promise.all([...scripts, ...binaries]);
  postMessage({ hasArrived: true });
  return { ...manifest, loadPyodide, createPyodideModule, wasm, library, code };
}

function download(address) {                           // an import cannot await, so this blocks the worker
  const packageName = address.match(/([^/-]+)-[^/]*\.whl$/)?.[1];
  const request = new XMLHttpRequest();
  request.open("GET", new URL(`${address}?${edition}`, here), false);
  request.responseType = "arraybuffer";
  postMessage({ fetching: packageName ?? true });
  try { request.send(); } catch { /* its status stays 0 */ }
  postMessage({ fetching: "" });
  if (request.status === 200) return new Uint8Array(request.response);
  failedDownload = notLoaded(packageName ?? (address.startsWith("on-demand/") ? "Python" : address.split("/").pop()), request.status);
  throw failedDownload;
}

async function boot() {
  const { lock, modules, distribution, loadPyodide, createPyodideModule, wasm, library, code } = await loadAll().catch((error) => {
    throw error.isDownload ? error : notLoaded("Python");
  });
  const realFetch = self.fetch;
  self.fetch = async (url) => String(url).endsWith(".wasm")   // Pyodide asks for its two parts through it
    ? new Response(wasm, { headers: { "content-type": "application/wasm" } }) : new Response(library);
  const python = await loadPyodide({ createPyodideModule, indexURL: here.href, lockFileContents: lock, packageBaseUrl: distribution || here.href });
  self.fetch = realFetch;
  python.unpackArchive(code, "zip");
  python.pyimport("bookstitch.browser.on_demand").install(modules, download);
  const { install, with_packages: withPackages } = python.pyimport("bookstitch.browser.distribution");
  install(lock, (fetching) => { lastPackages = fetching || lastPackages; postMessage({ fetching }); });
  const { answer } = python.pyimport("bookstitch.stage");
  let cells = Promise.resolve();                       // a cell may await, and the next one must not begin meanwhile
  const run = async (message) => await withPackages(python.pyimport("bookstitch.browser.cell_runner").answer, message);
  return (told) => {
    const message = JSON.stringify(told);
    if (told.op === "run") return cells = cells.catch(() => {}).then(() => run(message));
    return REPEATABLE.includes(told.op) ? withPackages(answer, message) : answer(message);
  };
}

function describe(error) {
  // Pyodide keeps a package whose dependency has failed to load.
  if (error.type === "DownloadError") return { ...describe(notLoaded(lastPackages)), isFatal: true };
  const text = String(error.message || error).trim();
  return { error: [...text.matchAll(LINE_AFTER_FRAMES)].pop()?.[1] ?? text, isDownload: error.isDownload };
}

let ready;
onmessage = async ({ data }) => {
  const { id, told } = data;
  catalog = data.catalog ?? {};
  const othersDownload = failedDownload;               // a figure may be answered while a cell awaits
  failedDownload = undefined;
  let answer, reply;
  try {
    answer = await (ready ??= boot());
    reply = { ok: JSON.parse(await answer(told)), edition };
  } catch (error) {
    reply = describe(error);
    reply.isFatal ||= !answer;                         // a worker remembers a failed import, and would not try it again
  }
  // The code saw only an ImportError, and a verdict would blame the reader for it. But code may do well without that import.
  const hasSucceeded = reply.ok && !reply.ok.failed && (reply.ok.outcome ?? "right") === "right";
  if (failedDownload && !hasSucceeded) reply = describe(failedDownload);
  failedDownload = othersDownload;
  postMessage({ id, ...reply });
};
