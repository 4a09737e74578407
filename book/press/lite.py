"""The notebooks in JupyterLite, served entirely by the book.

JupyterLite normally loads Python and its packages from other hosts. Here it gets the Pyodide of the live figures, and a lock file
that knows only the wheels of `book/lite/requirements.txt`, the library and `byo`. The kernel loads them all as it starts, so no
notebook needs a `%pip install`.

A browser has no processes. Most notebooks simulate their kills there (see `durable.notebook.playground.worker`). One whose metadata
says `needs_processes` shows the outputs of the book's build instead, and refuses to run.
"""

from __future__ import annotations

import hashlib
import json
import shutil
import subprocess
import sys
import tempfile
import zipfile
from importlib.metadata import version
from pathlib import Path
from typing import Any

import nbformat
from bookstitch.browser.downloads import fetch, read_json
from bookstitch.config.settings import Settings
from bookstitch.files import files
from bookstitch.problems import BookError
from bookstitch.stitching.build_state import build_of
from bookstitch.stitching.outputs import WIDGET_VIEW
from byo import workspace
from docutils import nodes
from sphinx import addnodes
from sphinx.application import Sphinx
from sphinx.util.osutil import relative_uri

ADDRESS = "lite/lab/index.html?path="  # followed by a notebook's name, or by nothing
BUILD_TIMEOUT_S = 600
KERNEL = {"name": "python", "display_name": "Python (Pyodide)", "language": "python"}
AT_HOME = "`nox -s lab` runs it on your own machine, from a checkout of the book."
SIMULATED = (
    "> **This notebook runs in your browser:** choose *Run → Run All Cells*. The library is the real one, but a browser has no "
    f"processes, so kills are simulated and folders live in memory. {AT_HOME}"
)
CANNOT_RUN = "This notebook needs real processes, and a browser has none."
RECORDED = f"> **{CANNOT_RUN}** You are looking at the outputs from the book's build. {AT_HOME}"


def on_resolved(app: Sphinx, doctree: nodes.document, docname: str) -> None:
    """Add a link to the head of each demo that can run in a browser."""
    if not app.tags.has("lite"):
        return
    demos = [result.demo for result in build_of(app.env).results.values()]
    runnable = {demo.path.name for demo in demos if not demo.content["metadata"].get("needs_processes")}
    for source in list(doctree.findall(addnodes.download_reference)):
        if "bookstitch-source" in source["classes"] and source.astext() in runnable:
            address = relative_uri(docname, ADDRESS + source.astext())
            link = nodes.reference("", "Run it in your browser", refuri=address, classes=["press-run"])
            source.parent += [nodes.Text(" "), link]


def build(settings: Settings, executed: Path, site: Path) -> None:
    """Write `lite/` into the site. Raises `BookError`."""
    target = site / "lite"
    shutil.rmtree(target, ignore_errors=True)
    with tempfile.TemporaryDirectory() as name:
        work = Path(name)
        shutil.copytree(settings.notebooks, work / "files", ignore=shutil.ignore_patterns(".*", "__pycache__"))
        for path in executed.iterdir():
            notebook = for_the_browser(nbformat.read(path, as_version=4))
            (work / "files" / path.name).write_text(json.dumps(notebook), "utf8")  # nbformat would drop `trusted`
        for name, file in workspace.NOTEBOOKS.items():
            notebook = json.loads(workspace.notebook(file))
            notebook["metadata"]["kernelspec"] = KERNEL
            (work / "files" / name).write_text(json.dumps(notebook), "utf8")
        packages = host_python(settings, work / "python")
        kernel = {"pyodideUrl": "./python/pyodide.mjs", "disablePyPIFallback": True, "loadPyodideOptions": {"packages": packages}}
        options = {"litePluginSettings": {"@jupyterlite/pyodide-kernel-extension:kernel": kernel}}
        (work / "jupyter-lite.json").write_text(json.dumps({"jupyter-config-data": options}), "utf8")
        command = [sys.executable, "-m", "jupyterlite_core", "build", "--apps=lab", "--no-sourcemaps", f"--output-dir={target}"]
        done = subprocess.run(command, cwd=work, capture_output=True, text=True, timeout=BUILD_TIMEOUT_S, check=False)
        if done.returncode:
            raise BookError([f"JupyterLite could not be built:\n{done.stderr[-2000:]}"])
        shutil.move(work / "python", target)


def for_the_browser(notebook: Any) -> Any:
    """Turn an executed notebook into one that begins by saying what it can do in a browser."""
    recorded = notebook.metadata.get("needs_processes")
    notebook.metadata = {"kernelspec": KERNEL, "language_info": notebook.metadata.language_info}
    opening = [nbformat.v4.new_markdown_cell(RECORDED if recorded else SIMULATED, id="note")]
    if recorded:
        opening.append(nbformat.v4.new_code_cell(f"raise RuntimeError({CANNOT_RUN!r})", id="refusal"))
    notebook.cells[:0] = opening
    for cell in notebook.cells:
        if cell.cell_type == "code":
            cell.outputs = [output for output in cell.outputs if recorded and WIDGET_VIEW not in output.get("data", ())]
            cell.update(execution_count=None, metadata={"trusted": True})  # Jupyter strips the figures from untrusted output
    return notebook


def host_python(settings: Settings, folder: Path) -> list[str]:
    """Fill a folder with Pyodide and its wheels, and return the names of their packages."""
    fetched = fetch(settings.root / "book" / "live", wheels_of=settings.root / "book" / "lite")
    for part in ("vendor/pyodide", "wheels"):
        shutil.copytree(fetched / part, folder, dirs_exist_ok=True)
    pack_library(settings.root, folder)
    packages = {entry["name"]: entry for entry in map(lock_entry, sorted(folder.glob("*.whl")))}
    lock = folder / "pyodide-lock.json"
    lock.write_text(json.dumps(read_json(lock) | {"packages": packages}), "utf8")
    return list(packages)


def pack_library(root: Path, folder: Path) -> None:
    """Write as much of a wheel as Pyodide needs. The real one would ask for RocksDB."""
    number = version("durable-book")
    with zipfile.ZipFile(folder / f"durable_book-{number}-py3-none-any.whl", "w", zipfile.ZIP_DEFLATED) as wheel:
        for package in (root / "durable", workspace.HERE, root / "book" / "bookstitch"):
            for path in files(package):
                wheel.write(path, path.relative_to(package.parent))
        metadata = f"Metadata-Version: 2.1\nName: durable-book\nVersion: {number}\n"
        wheel.writestr(f"durable_book-{number}.dist-info/METADATA", metadata)


def lock_entry(wheel: Path) -> dict[str, Any]:
    name, number, *_ = wheel.name.split("-")
    return {
        "name": name.replace("_", "-"),
        "version": number,
        "file_name": wheel.name,
        "sha256": hashlib.sha256(wheel.read_bytes()).hexdigest(),
        "install_dir": "site",
        "package_type": "package",
        "imports": [],
        "depends": [],
    }
