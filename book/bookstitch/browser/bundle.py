"""The bundle that a page loads once the button of a live figure is pressed: Python, the library and the figures.

The option `bookstitch_live` names a folder with the figures, and with two kinds of locked downloads beside them:

    package.json, package-lock.json    Pyodide, which is Python compiled for the web (see `downloads`)
    requirements.txt                   packages with compiled parts, built for that Python, with their hashes

The library itself comes from `bookstitch_sources`. All Python is compiled by Pyodide under Node (see `bytecode`), which takes half
a minute, so a bundle is cached under a hash of all its inputs. The hash is also the *edition* in the links that readers share.
After an edit, only the changed files are compiled again.

Limit: a package can run in a page if it is pure Python, or if PyPI has a wheel for Pyodide.
"""

from __future__ import annotations

import gzip
import hashlib
import json
import shutil
import subprocess
import zipfile
from contextlib import suppress
from pathlib import Path

from bookstitch.browser.bytecode import MEMO, module_name
from bookstitch.browser.downloads import KEY_CHARS, fetch, filling, node
from bookstitch.config.settings import Settings, importable_from
from bookstitch.files import files
from bookstitch.problems import BookError

HERE = Path(__file__).parent
PACKAGE = HERE.parent
STATIC = PACKAGE / "static" / "live"
PORTABLE = ["cell.py", "markup.py", "stage.py"]  # the files of this package that code in a browser may use
PORTABLE += ["steps.py", "display.py", "stitching/__init__.py", "stitching/raw_html.py", "static/steps.css", "static/steps.js"]
PACK_TIMEOUT_S = 600
EDITION_CHARS = 8
PACKED = ("pyodide.asm.wasm", "python_stdlib.zip", "code.zip")
"""The files that the worker unpacks itself, so that no host has to compress them. It counts their bytes as they load."""


def prepare(settings: Settings, live: Path) -> Path:
    """Return a folder whose `live/` belongs in `_static`. It is rebuilt if anything in it has changed."""
    fetched = fetch(live)
    pyodide = fetched / "vendor" / "pyodide"
    code = packages(settings, live)
    for wheel in sorted(fetched.glob("wheels/*.whl")):
        with zipfile.ZipFile(wheel) as given:
            code |= {name: given.read(name) for name in given.namelist() if not name.endswith("/")}
    tools = [HERE / "bundle.py", HERE / "bytecode.py", HERE / "bytecode.mjs", *files(STATIC)]
    state = hashlib.sha256(fetched.name.encode())
    for name, data in [*sorted(code.items()), *((path.name, path.read_bytes()) for path in tools)]:
        state.update(name.encode() + b"\0" + hashlib.sha256(data).digest())
    key = state.hexdigest()[:KEY_CHARS]
    ready = settings.cache / "live" / key
    if not ready.exists():
        with filling(ready) as work:
            roots = [module_name(path.relative_to(live).as_posix()) for path in files(live) if path.suffix == ".py"]
            memo = (
                settings.cache / f"{MEMO}-{hashlib.sha256(fetched.name.encode() + tools[1].read_bytes()).hexdigest()[:KEY_CHARS]}"
            )
            (work / "site" / "live").mkdir(parents=True)
            with suppress(FileNotFoundError):
                shutil.copy(memo, work / "site" / "live" / MEMO)
            fill(work, pyodide, code, roots, key[:EDITION_CHARS])
            for old in settings.cache.glob(f"{MEMO}-*"):
                old.unlink(missing_ok=True)
            (work / "site" / "live" / MEMO).replace(memo)
    return ready


def packages(settings: Settings, live: Path) -> dict[str, bytes]:
    """The figures, the library, and the part of this package that they use, by their paths as modules."""
    found = {path: live for path in files(live) if path.suffix == ".py"}
    found |= {PACKAGE / name: PACKAGE.parent for name in PORTABLE}
    for source in settings.sources:
        if root := importable_from(source):
            found |= {path: root for path in files(source)}
    code = {path.relative_to(root).as_posix(): path.read_bytes() for path, root in found.items()}
    return {**code, f"{PACKAGE.name}/__init__.py": b""}  # the modules that are kept need none of the others


def fill(work: Path, pyodide: Path, code: dict[str, bytes], figures: list[str], edition: str) -> None:
    """Write `site/live/`."""
    for name, data in code.items():
        path = work / "code" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(data)
    target = work / "site" / "live"
    shutil.copytree(STATIC, target, dirs_exist_ok=True)
    with (target / "live.js").open("a", encoding="utf8") as script:  # a page loads one script, whatever it shows
        script.write((target / "exercise.js").read_text("utf8"))
    (target / "exercise.js").unlink()
    pack(pyodide, work / "code", target, ["bookstitch.stage", *figures])
    for name in ("pyodide.mjs", "pyodide.asm.mjs", "pyodide.asm.wasm"):
        shutil.copy(pyodide / name, target)
    for name in PACKED:
        (target / f"{name}.gz").write_bytes(gzip.compress((target / name).read_bytes(), 9, mtime=0))
        (target / name).unlink()
    info = json.loads((pyodide / "pyodide-lock.json").read_text("utf8"))["info"]
    told = {
        "edition": edition,
        "bytes": sum((target / f"{name}.gz").stat().st_size for name in PACKED),
        "lock": json.dumps({"info": info, "packages": {}}),
    }
    (target / "live.json").write_text(json.dumps(told), "utf8")


def pack(pyodide: Path, code: Path, target: Path, roots: list[str]) -> None:
    """Have Pyodide compile the code that the figures reach. Raises `BookError` with its output if it fails."""
    command: list[str | Path] = [node(), HERE / "bytecode.mjs", pyodide, HERE / "bytecode.py", code, target, *roots]
    try:
        subprocess.run(command, capture_output=True, text=True, timeout=PACK_TIMEOUT_S, check=True)
    except subprocess.CalledProcessError as error:
        raise BookError([f"the live figures could not be compiled for the browser:\n{error.stderr.strip()[-2000:]}"]) from error
    except subprocess.TimeoutExpired as error:
        raise BookError([f"compiling the live figures took more than {PACK_TIMEOUT_S} s"]) from error
