"""Writes the files that GitHub needs to publish a book: a workflow, `requirements.txt`, `.gitignore`, and bookstitch itself.

The workflow and Binder's files go to the top of the repository, and all the others into the book's folder.

bookstitch is not on PyPI, where anybody could take its name. So the book carries a wheel of the bookstitch that is running, and
`requirements.txt` names that file. The workflow, Binder and co-authors all get the version that the author has.
"""

from __future__ import annotations

import base64
import codecs
import hashlib
import json
import re
import shlex
import sys
from pathlib import Path

from bookstitch.files import files, make_zip, write_atomically
from bookstitch.git import repository_top
from bookstitch.publishing import versions

PACKAGE = Path(__file__).parents[1]
TEMPLATE = PACKAGE / "template" / "github"
WORKFLOW = ".github/workflows/pages.yml"
WHEEL = b"Wheel-Version: 1.0\nGenerator: bookstitch\nRoot-Is-Purelib: true\nTag: py3-none-any\n"
ENTRY_POINTS = b"[console_scripts]\nbookstitch = bookstitch.__main__:main\n"
VENDORED_WHEEL = r"\./vendor/bookstitch-[^-]+-py3-none-any\.whl"
INSTALL_COMMAND = "python -m pip install -r requirements.txt"
NAMES_LISTED = 5
BINDER_RUNTIME = "python-3.12\n"  # Binder would take a Python that is too old
BINDER_SETUPS = ("binder", ".binder", "Dockerfile", "environment.yml", "Pipfile")  # with one, Binder ignores requirements.txt


def set_up(root: Path, extras: str = "", *, is_strict: bool = True) -> list[str]:
    """Write the wheel, the versions, and whatever else is missing. Returns what there is to tell the author, whose lines are kept.

    A strict workflow publishes nothing if the build has a warning.
    """
    root = root.resolve()
    repository = repository_top(root)
    book_folder = root.relative_to(repository).as_posix()
    require_wheel(root, extras)
    versions.write(root, requirements(root))
    add_lines(root / ".gitignore", (TEMPLATE / "gitignore.txt").read_text("utf8").splitlines())
    notes = []
    if repository != root:
        notes.append(f"The book is the folder {book_folder} of the repository {repository}, so its workflow belongs there.")
    return [
        *notes,
        *set_up_workflow(repository / WORKFLOW, book_folder, is_strict=is_strict),
        *set_up_binder(repository, book_folder),
    ]


def require_wheel(root: Path, extras: str) -> None:
    """Replace the book's copy of bookstitch, and name the new one in `requirements.txt`."""
    for old_wheel in root.glob("vendor/bookstitch-*-py3-none-any.whl"):
        old_wheel.unlink()
    new_wheel = write_wheel(root / "vendor")
    wheel_requirement = f"./vendor/{new_wheel.name}"
    requirements_path = root / "requirements.txt"
    text, encoding = read_exactly(requirements_path)
    if re.search(VENDORED_WHEEL, text):
        requirements_path.write_bytes(re.sub(VENDORED_WHEEL, wheel_requirement, text).encode(encoding))
    else:
        comment = "# Add the packages that your notebooks import. bookstitch is not on PyPI, so the book carries a copy."
        add_lines(requirements_path, [comment, f"{wheel_requirement}[{extras}]" if extras else wheel_requirement])


def requirements(root: Path) -> list[str]:
    """Return the lines of `requirements.txt`, and the requirements of bookstitch with the extras that are named there."""
    text, _ = read_exactly(root / "requirements.txt")
    text = text.lstrip("\ufeff")
    bracketed_extras = "".join(re.findall(VENDORED_WHEEL + r"(\[.*\])", text))
    extras = re.findall(r"[\w-]+", bracketed_extras)
    metadata = (TEMPLATE / "METADATA.txt").read_text("utf8")
    bookstitch_requirements = re.findall(r'^Requires-Dist: (.*?)(?:; extra == "(.*)")?$', metadata, re.MULTILINE)
    return text.splitlines() + [requirement for requirement, extra in bookstitch_requirements if not extra or extra in extras]


def version_notes(root: Path) -> list[str]:
    """Return a note if the workflow would not install the versions that are installed here."""
    package_names = versions.outdated_packages(root, requirements(root))
    if not package_names:
        return []
    listing = ", ".join(package_names[:NAMES_LISTED]) + (" and more" if len(package_names) > NAMES_LISTED else "")
    return [f"{versions.FILE} lacks your version of {listing}. To publish with yours, run `python -m bookstitch workflow`."]


def set_up_workflow(path: Path, book_folder: str, *, is_strict: bool) -> list[str]:
    """Write the workflow, or bring the Python and the constraints of an earlier one up to date. Returns notes."""
    template = (TEMPLATE / "pages.yml").read_text("utf8")
    if path.exists():
        text, encoding = read_exactly(path)
        working_directories = re.findall(r'working-directory: (".*")', text) or ['"."']
        is_generated = text.startswith(template.splitlines()[0])
        if not is_generated or working_directories != [json.dumps(book_folder)]:
            commands = f"`{INSTALL_COMMAND} -c {versions.FILE}` and `python -m bookstitch build`"
            return [f"Kept your {WORKFLOW}. To publish this book, it has to run {commands} in the book's folder."]
    else:
        text = template if is_strict else template.replace("build -W", "build")
        site_folder = Path(book_folder, "_build/html").as_posix()
        text = text.replace('"."', json.dumps(book_folder)).replace('"_build/html"', json.dumps(site_folder))
        encoding = "utf8"
    text = re.sub(r'(?<=python-version: ")[\d.]+', f"{sys.version_info.major}.{sys.version_info.minor}", text)
    text = re.sub(rf"{INSTALL_COMMAND}(?=\r?\n)", f"{INSTALL_COMMAND} -c {versions.FILE}", text)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(text.encode(encoding))
    return []


def set_up_binder(repository: Path, book_folder: str) -> list[str]:
    """Tell Binder, which looks only at the top of a repository, how to install the book. Returns notes."""
    script = f"#!/bin/bash\nset -e\ncd {shlex.quote('./' + book_folder)}\n{INSTALL_COMMAND}\n"  # the wheel's path counts from there
    script_path = repository / ".binder" / "postBuild"
    if script_path.is_file() and script_path.read_text("utf8", "replace") == script:
        return []
    for setup_name in BINDER_SETUPS:
        if (repository / setup_name).exists():
            return [
                f"Binder reads your {setup_name}. For links to Binder, it has to install Python 3.11 or later and requirements.txt."
            ]
    if book_folder == "." and not (repository / "runtime.txt").exists():
        write_atomically(repository / "runtime.txt", BINDER_RUNTIME)
    elif book_folder != ".":
        script_path.parent.mkdir()
        write_atomically(script_path.with_name("runtime.txt"), BINDER_RUNTIME)
        write_atomically(script_path, script)
        script_path.chmod(0o755)
    return []


def read_exactly(path: Path) -> tuple[str, str]:
    """Return a file's text, or "", and an encoding that gives its bytes back. In PowerShell, `pip freeze >` writes UTF-16."""
    content = path.read_bytes() if path.exists() else b""
    encoding = "utf-16-le" if content.startswith(codecs.BOM_UTF16_LE) else "latin-1"
    return content.decode(encoding), encoding


def add_lines(path: Path, lines: list[str]) -> None:
    """Append the lines that a file lacks."""
    old_text, encoding = read_exactly(path)
    if missing_lines := [line for line in lines if line not in old_text.splitlines()]:
        line_break = "\n" if old_text and not old_text.endswith("\n") else ""
        new_text = old_text + line_break + "".join(f"{line}\n" for line in missing_lines)
        path.write_bytes(new_text.encode(encoding))


def write_wheel(folder: Path) -> Path:
    """Pack this package. The template has its metadata, since an installation as part of `durable-book` has none of its own."""
    metadata = (TEMPLATE / "METADATA.txt").read_text("utf8")
    version = re.findall(r"^Version: (.*)", metadata, re.MULTILINE)[0]
    versioned_name = f"bookstitch-{version}"
    members = {path.relative_to(PACKAGE.parent).as_posix(): path.read_bytes() for path in files(PACKAGE)}
    members |= {f"{versioned_name}.dist-info/METADATA": metadata.encode(), f"{versioned_name}.dist-info/WHEEL": WHEEL}
    members[f"{versioned_name}.dist-info/entry_points.txt"] = ENTRY_POINTS
    members[f"{versioned_name}.dist-info/licenses/LICENSE.txt"] = (PACKAGE / "LICENSE.txt").read_bytes()
    record = "".join(f"{name},sha256={record_hash(content)},{len(content)}\n" for name, content in members.items())
    members[f"{versioned_name}.dist-info/RECORD"] = f"{record}{versioned_name}.dist-info/RECORD,,\n".encode()
    folder.mkdir(exist_ok=True)
    wheel = folder / f"{versioned_name}-py3-none-any.whl"
    wheel.write_bytes(make_zip(members))
    return wheel


def record_hash(content: bytes) -> str:
    """Return a file's hash as the `RECORD` of a wheel spells it."""
    sha256 = hashlib.sha256(content).digest()
    return base64.urlsafe_b64encode(sha256).decode().rstrip("=")
