"""The bundle that a page loads once a reader runs something: Python, the library, the live figures and the exercises.

`runtime` supplies Python and its packages, and `bookstitch_sources` the library. The modules that the figures reach are compiled by
Pyodide under Node (see `bytecode`), which takes half a minute, so a bundle is cached under a hash of all its inputs. The hash is
also the *edition* in the links that readers share. After an edit, only the changed files are compiled again. All other modules go
into `on-demand/`, as source.
"""

from __future__ import annotations

import hashlib
import json
import shutil
import subprocess
import zipfile
import zlib
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Any

from bookstitch import messages
from bookstitch.browser import runtime
from bookstitch.browser.bytecode import MEMO, module_name, with_parent_packages
from bookstitch.browser.downloads import KEY_CHARS, filling, node_path
from bookstitch.config.settings import Settings, importable_from
from bookstitch.files import files, make_zip
from bookstitch.messages import translate
from bookstitch.privacy import data_files
from bookstitch.privacy.public import may_be_marked_text, public_file
from bookstitch.problems import BookError

HERE = Path(__file__).parent
PACKAGE = HERE.parent
STATIC = PACKAGE / "static" / "live"
PORTABLE = ["cell.py", "markup.py", "messages.py", "stage.py"]  # the files of this package that code in a browser may use
PORTABLE += ["steps.py", "quiz.py", "display.py", "formulas.py", "raw_html.py"]
PORTABLE += [f"static/{name}.{kind}" for name in ("steps", "quiz") for kind in ("css", "js")]
PORTABLE += [f"browser/{name}.py" for name in ("__init__", "cell_runner", "ipython_display", "on_demand")]
PORTABLE += ["browser/distribution.py", "browser/plot_backend.py"]
ENTRIES = ["bookstitch.stage", *(f"bookstitch.browser.{name}" for name in ("cell_runner", "ipython_display", "plot_backend"))]
SCRIPTS = ("figure.js", "editor.js", "exercise.js")  # appended to live.js, so that a page loads one script
PACK_TIMEOUT_S = 1800  # only against a hang: a busy laptop needs several minutes
EDITION_CHARS = 8
STARTUP_BINARIES = ("pyodide.asm.wasm", "python_stdlib.zip", "code.zip")
"""The files that the worker unpacks itself, so that no host has to compress them. It counts their bytes as they load."""


def prepare(settings: Settings) -> Path:
    """Return a folder whose `live/` belongs in `_static`. It is rebuilt if anything in it has changed."""
    runtime_folder = runtime.fetch_pyodide(settings)
    wheels = runtime.package_wheels(settings)
    code_by_path = own_code(settings)
    for wheel in sorted(runtime_folder.glob("wheels/*.whl")):
        code_by_path |= zip_content(wheel)
    compiler_file = HERE / "bytecode.py"
    tool_files = [HERE / "bundle.py", compiler_file, HERE / "bytecode.mjs", *files(STATIC)]
    distribution_address = runtime.distribution_address(settings)
    hasher = hashlib.sha256(json.dumps([runtime_folder.name, distribution_address, [wheel.name for wheel in wheels]]).encode())
    for name, data in [*sorted(code_by_path.items()), *((path.name, path.read_bytes()) for path in tool_files)]:
        hasher.update(name.encode() + b"\0" + hashlib.sha256(data).digest())
    key = hasher.hexdigest()[:KEY_CHARS]
    bundle_folder = settings.cache / "live" / key
    if not bundle_folder.exists():
        distribution_packages = runtime.distribution_packages(settings, runtime_folder)
        with filling(bundle_folder) as work_folder:
            target = work_folder / "site" / "live"
            pyodide_folder = runtime_folder / "vendor" / "pyodide"
            compiler_hash = hashlib.sha256(runtime_folder.name.encode() + compiler_file.read_bytes()).hexdigest()[:KEY_CHARS]
            memo_file = settings.cache / f"{MEMO}-{compiler_hash}"
            target.mkdir(parents=True)
            with suppress(FileNotFoundError):
                shutil.copy(memo_file, target / MEMO)
            write_startup_files(work_folder, pyodide_folder, code_by_path, live_module_names(settings))
            for old_memo in settings.cache.glob(f"{MEMO}-*"):
                old_memo.unlink(missing_ok=True)
            (target / MEMO).replace(memo_file)
            sources_by_zip = {"python_stdlib.zip": zip_content(pyodide_folder / "python_stdlib.zip"), "code.zip": code_by_path}
            modules_by_archive = write_on_demand(target, sources_by_zip, wheels)
            own_modules = {*module_names(code_by_path), *(name for names in modules_by_archive.values() for name in names)}
            own_packages = set(map(runtime.package_name, [*wheels, *runtime_folder.glob("wheels/*.whl")]))
            loadable_packages = without_own_code(distribution_packages, own_modules, own_packages)
            lock = json.dumps({"info": runtime.pyodide_info(runtime_folder), "packages": loadable_packages})
            manifest = {
                "edition": key[:EDITION_CHARS],
                "bytes": compress_startup_binaries(target),
                "lock": lock,
                "modules": json.dumps(modules_by_archive),
                "distribution": distribution_address,
            }
            (target / "live.json").write_text(json.dumps(manifest), "utf8")
    return bundle_folder


def without_own_code(distribution_packages: dict[str, Any], own_modules: set[str], own_packages: set[str]) -> dict[str, Any]:
    """Return a distribution that never loads one of the book's own modules or packages, which it would overwrite."""
    entries = {}
    for name, entry in distribution_packages.items():
        imports = [module for module in entry.get("imports", []) if module not in own_modules]
        dependencies = [package for package in entry.get("depends", []) if package.replace("_", "-").lower() not in own_packages]
        entries[name] = entry | {"imports": imports, "depends": dependencies}
    return entries


def live_modules(settings: Settings) -> dict[Path, str]:
    """Return the path as a module of each module in `bookstitch_live`, by its file."""
    if not settings.live:
        return {}
    paths = data_files.library_files(settings, settings.live)
    return {path: path.relative_to(settings.live).as_posix() for path in paths if path.suffix == ".py"}


def live_module_names(settings: Settings) -> list[str]:
    return list(map(module_name, live_modules(settings).values()))


def own_code(settings: Settings) -> dict[str, bytes]:
    """The figures and the `library_code`, by their paths as modules."""
    live_code = {name: public_bytes(settings, path) for path, name in live_modules(settings).items()}
    return live_code | library_code(settings)


def library_roots(settings: Settings) -> dict[Path, Path]:
    """Return the public files of `bookstitch_sources`, each with the folder from which it is imported."""
    import_root_by_file: dict[Path, Path] = {}
    for source in settings.sources:
        if import_root := importable_from(source):
            import_root_by_file |= dict.fromkeys(data_files.library_files(settings, source), import_root)
    return import_root_by_file


def library_code(settings: Settings) -> dict[str, bytes]:
    """`bookstitch_sources`, and the part of this package that works in a browser, by their paths as modules."""
    code = {f"{PACKAGE.name}/{name}": (PACKAGE / name).read_bytes() for name in PORTABLE}
    for path, import_root in library_roots(settings).items():
        code[path.relative_to(import_root).as_posix()] = public_bytes(settings, path)
    if translations := messages.catalog():
        code[f"{PACKAGE.name}/{messages.BROWSER_CATALOG}"] = json.dumps(translations).encode()
    return {**code, f"{PACKAGE.name}/__init__.py": b""}  # the modules that are kept need none of the others


def public_bytes(settings: Settings, path: Path) -> bytes:
    is_plain_module = path.suffix == ".py" and not may_be_marked_text(path)  # nearly every file, so the test has to be quick
    return (path if is_plain_module else public_file(settings, path)).read_bytes()


def zip_content(archive: Path) -> dict[str, bytes]:
    with zipfile.ZipFile(archive) as zip_file:
        return {name: zip_file.read(name) for name in zip_file.namelist() if not name.endswith("/")}


def write_startup_files(work_folder: Path, pyodide_folder: Path, code_by_path: dict[str, bytes], root_modules: list[str]) -> None:
    """Write the files that a page starts with into `site/live/`."""
    for name, data in code_by_path.items():
        path = work_folder / "code" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(data)
    target = work_folder / "site" / "live"
    shutil.copytree(STATIC, target, ignore=shutil.ignore_patterns(*SCRIPTS), dirs_exist_ok=True)
    (target / "live.js").write_bytes(b"".join((STATIC / name).read_bytes() for name in ("live.js", *SCRIPTS)))
    pack(pyodide_folder, work_folder / "code", target, [*ENTRIES, *root_modules])
    runtime.copy_interpreter(pyodide_folder, target)


def write_on_demand(target: Path, sources_by_zip: dict[str, dict[str, bytes]], wheels: list[Path]) -> dict[str, list[str]]:
    """Write `on-demand/`: the wheels, and the sources that were left out of each zip. Returns the modules of each archive."""
    (target / "on-demand").mkdir()
    modules_by_archive = {}
    for zip_name, all_files in sources_by_zip.items():
        startup_files = zip_content(target / zip_name)
        remaining_files = {
            path: data for path, data in all_files.items() if path not in startup_files and f"{path}c" not in startup_files
        }
        (target / "on-demand" / zip_name).write_bytes(make_zip(remaining_files))
        modules_by_archive[f"on-demand/{zip_name}"] = module_names(remaining_files)
    for wheel in wheels:
        shutil.copy(wheel, target / "on-demand")
        modules_by_archive[f"on-demand/{wheel.name}"] = [name for name in module_names(zip_content(wheel)) if "." not in name]
    return modules_by_archive


def module_names(paths: Iterable[str]) -> list[str]:
    """Return the modules among some files, and the packages above them.

    >>> module_names(["xml/dom/__init__.py", "fast.cpython-314.so", "fast-1.dist-info/RECORD"])
    ['fast', 'xml', 'xml.dom']
    """
    modules = {module_name(f"{path.partition('.')[0]}.py") for path in paths if path.endswith((".py", ".so"))}
    return sorted({name for module in modules for name in with_parent_packages(module)})


def compress_startup_binaries(target: Path) -> int:
    """Replace the `STARTUP_BINARIES` by compressed ones, and return their size.

    They end in `.bin`, because some servers declare a `.gz` as an encoding, and the browser then unpacks it too early.
    """
    for name in STARTUP_BINARIES:
        compressor = zlib.compressobj(9, wbits=31, memLevel=7)  # gzip, in short blocks, which suit WebAssembly
        (target / f"{name}.bin").write_bytes(compressor.compress((target / name).read_bytes()) + compressor.flush())
        (target / name).unlink()
    return sum((target / f"{name}.bin").stat().st_size for name in STARTUP_BINARIES)


def describe_download_size(bundle_folder: Path) -> str:
    """Say how much the first press of a button loads."""
    size_in_bytes = sum(path.stat().st_size for path in bundle_folder.iterdir() if path.is_file())
    return translate("{number} MB", number=f"{size_in_bytes / 1e6:.1f}")


def pack(pyodide_folder: Path, code_folder: Path, target: Path, root_modules: list[str]) -> None:
    """Have Pyodide compile the code that the figures reach. Raises `BookError` with its output if it fails."""
    command: list[str | Path] = [
        node_path(),
        HERE / "bytecode.mjs",
        pyodide_folder,
        HERE / "bytecode.py",
        code_folder,
        target,
        *root_modules,
    ]
    try:
        subprocess.run(command, capture_output=True, text=True, timeout=PACK_TIMEOUT_S, check=True)
    except subprocess.CalledProcessError as error:
        raise BookError([f"the book's code could not be compiled for the browser:\n{error.stderr.strip()[-2000:]}"]) from error
    except subprocess.TimeoutExpired as error:
        raise BookError([f"compiling for the browser took more than {PACK_TIMEOUT_S} s"]) from error
