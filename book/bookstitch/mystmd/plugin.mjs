// The plugin for Jupyter Book 2. It hands each page to one Python process (__main__.py), and puts the answer in the page's place.
// An executable plugin would need no JavaScript, but it is not told which file it reads, and is started anew for every page.
import { spawn } from "node:child_process";
import { statSync } from "node:fs";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";

const ARGUMENTS = process.argv.slice(2);
const COMMAND = ARGUMENTS.find((word) => ["build", "start", "clean", "init"].includes(word));
const PREVIEW = COMMAND === "start" || ARGUMENTS.includes("--watch");

// MyST exits with 0 after an error message, so a fault must end the process.
function stop(message) {
  process.stderr.write(`${message}\n`, () => process.exit(1));
  return new Promise(() => {});
}

// Returns the function that asks Python a question. Python starts with the first one, so `jupyter-book clean` runs no notebook.
function connect(python, root) {
  let child, answers;
  let waiting = 0;
  return async (question) => {
    if (!child) {
      child = spawn(python, ["-P", "-m", "bookstitch.mystmd", root], { stdio: ["pipe", "pipe", "inherit"] });
      for (const each of [child, child.stdin]) each.on("error", () => {}).unref(); // the missing answer reports the error
      answers = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
    }
    child.stdin.write(`${JSON.stringify(question)}\n`);
    if (!waiting++) child.stdout.ref();
    const { value } = await answers.next(); // answers come in the order of the questions
    if (!--waiting) child.stdout.unref(); // or Jupyter Book would never exit
    return value === undefined ? { lost: true } : JSON.parse(value);
  };
}

// The directive leaves an `embed` that names no target yet, with an empty code cell in it for Python to fill.
// MyST makes the caption and the number, as for any figure.
const demo = {
  name: "demo",
  alias: ["bookstitch-demo"],
  doc: "A notebook, or one of its cells.",
  arg: { type: String },
  options: Object.fromEntries(["cell", "show", "output", "name", "alt", "width", "class", "editable"].map((name) => [name, { type: String }])),
  body: { type: "myst" },
  run({ arg = "", body, node }, _file, { parseMyst }) {
    // The node has the options as they were written, including those that MyST has dropped with a warning.
    const options = Object.fromEntries(Object.entries(node.options ?? {}).map(([name, value]) => [name, value === true ? "" : `${value}`]));
    const request = { number: arg, options, caption: body?.[0]?.type };
    const place = { type: "embed", request, position: node.position, children: parseMyst("```{code-cell} text\n```").children };
    const label = options.name ? { label: options.name, identifier: options.name.trim().replace(/\s+/g, " ").toLowerCase() } : {};
    const common = { ...label, class: ["bookstitch-excerpt", options.class].filter(Boolean).join(" ") };
    if (!("cell" in options)) return [place];
    if (request.caption !== "paragraph") return [{ type: "div", ...common, children: [place] }];
    const [first, ...rest] = body;
    const legend = rest.length ? [{ type: "legend", children: rest }] : [];
    return [{ type: "container", kind: "figure", ...common, children: [place, { type: "caption", children: [first] }, ...legend] }];
  },
};

export function plugin(python, folder) {
  // Jupyter Book 1 is given the book's folder. Jupyter Book 2 takes that for a file to export, and succeeds without making a site.
  const isFolder = (word) => statSync(word, { throwIfNoEntry: false })?.isDirectory();
  if (COMMAND === "build" && ARGUMENTS.some(isFolder) && !ARGUMENTS.some((word) => /^(--html|--site|--all|-a|--output|-o)$/.test(word))) {
    console.error("bookstitch: Jupyter Book 2 takes no folder; build this book with `jupyter-book build --html`.");
    process.exit(1);
  }
  const connection = connect(python, fileURLToPath(folder));
  let stopping; // many pages are read at once, and only the first one reports
  async function ask(question, file) {
    const answer = await connection({ ...question, preview: PREVIEW });
    if (answer.lost) return (stopping ??= stop(`bookstitch: ${python} has ended unexpectedly`));
    if (answer.report && !PREVIEW) return (stopping ??= stop(answer.report));
    if (answer.report) file.message(answer.report).fatal = true;
    return answer;
  }
  const stitch = async (tree, file) => {
    tree.children = (await ask({ file: file.path, tree }, file)).tree.children;
  };
  const judge = async (_tree, file) => {
    if ((await ask({}, file)).finished) process.exit(0);
  };
  return {
    name: "bookstitch",
    directives: [demo],
    transforms: [
      { name: "stitch", stage: "document", plugin: () => stitch },
      { name: "judge", stage: "project", plugin: () => judge }, // by this stage, every page has been read
    ],
  };
}
