"""Writes the files that GitHub needs to publish a book: a workflow, `requirements.txt`, `.gitignore`, and bookstitch itself.

The workflow and Binder's files go to the top of the repository, and all the others into the book's folder.

bookstitch is not on PyPI, where anybody could take its name. So the book carries a wheel of the bookstitch that is running, and
`requirements.txt` names that file. The workflow, Binder and co-authors all get the version that the author has.
"""

from __future__ import annotations

import base64
import hashlib
import json
import re
import shlex
import sys
from pathlib import Path

from bookstitch import advice
from bookstitch.files import files, make_zip, read_exactly, write_atomically
from bookstitch.git import repository_top
from bookstitch.problems import BookError
from bookstitch.publishing import versions

PACKAGE = Path(__file__).parents[1]
TEMPLATE = PACKAGE / "template" / "github"
WORKFLOW = ".github/workflows/pages.yml"
WHEEL = b"Wheel-Version: 1.0\nGenerator: bookstitch\nRoot-Is-Purelib: true\nTag: py3-none-any\n"
ENTRY_POINTS = b"[console_scripts]\nbookstitch = bookstitch.__main__:main\n"
VENDORED_WHEEL = r"\./vendor/bookstitch-[^-]+-py3-none-any\.whl"
INSTALL_COMMAND = "python -m pip install -r requirements.txt"
BARE_INSTALL_COMMAND = rf"python -m pip install {VENDORED_WHEEL}(?:\[(.*?)\])?"  # a pattern; its group has the extras
CHECKOUT_STEP = (
    r"(?m)^( *)- uses: actions/checkout@\S+(\r?\n)(?: *with:\s+lfs: true\r?\n)?(?=\1- )"  # unless the author has edited it
)
NAMES_LISTED = 5
BINDER_RUNTIME = "python-3.12\n"  # Binder would take a Python that is too old
BINDER_SETUPS = ("binder", ".binder", "Dockerfile", "environment.yml", "Pipfile")  # with one, Binder ignores requirements.txt


def set_up(root: Path, extras: str = "", *, is_bare: bool = False) -> list[str]:
    """Write the wheel, the versions, and whatever else is missing. Returns what there is to tell the author, whose lines are kept.

    A bare workflow installs only bookstitch, and not the author's `requirements.txt`, unless that file names bookstitch already.

    Raises `BookError`, before it writes anything, if a file that it would edit is not UTF-8.
    """
    root = root.resolve()
    repository = repository_top(root)
    book_folder = root.relative_to(repository).as_posix()
    edited_paths = (root / "requirements.txt", repository / WORKFLOW, root / ".gitignore")
    requirements_text, workflow_text, _ = map(read_exactly, edited_paths)
    is_bare = is_bare and not re.search(VENDORED_WHEEL, requirements_text)
    extras = extras or "".join(re.findall(BARE_INSTALL_COMMAND, workflow_text)[:1])
    wheel_path = replace_wheel(root)
    requirement = f"{wheel_path}[{extras}]" if extras else wheel_path
    notes = [] if is_bare else require_wheel(root, wheel_path, requirement)
    install_command = f"python -m pip install {requirement}" if is_bare else INSTALL_COMMAND
    versions.write(root, requirements(root))
    add_lines(root / ".gitignore", (TEMPLATE / "gitignore.txt").read_text("utf8").splitlines())
    if repository != root:
        notes.append(f"The book is the folder {book_folder} of the repository {repository}, so its workflow belongs there.")
    return [
        *notes,
        *set_up_workflow(repository, book_folder, install_command),
        *([] if is_bare else set_up_binder(repository, book_folder)),
    ]


def replace_wheel(root: Path) -> str:
    """Replace the book's copy of bookstitch, and return its path for pip."""
    for old_wheel in root.glob("vendor/bookstitch-*-py3-none-any.whl"):
        old_wheel.unlink()
    return f"./vendor/{write_wheel(root / 'vendor').name}"


def require_wheel(root: Path, wheel_path: str, requirement: str) -> list[str]:
    """Name the new wheel in `requirements.txt`: in the place of an earlier one, or else as ``requirement``. Returns notes."""
    requirements_path = root / "requirements.txt"
    text = read_exactly(requirements_path)
    if re.search(VENDORED_WHEEL, text):
        requirements_path.write_bytes(re.sub(VENDORED_WHEEL, wheel_path, text).encode("utf8"))
        return []
    comment = "# Add the packages that your notebooks import. bookstitch is not on PyPI, so the book carries a copy."
    add_lines(requirements_path, [comment, requirement])
    return [
        "Added bookstitch to requirements.txt, because the workflow and Binder install that file, and a quiz in a cell imports it.",
        "Students who install that file now get bookstitch too, and need Python 3.11 or later.",
    ]


def requirements(root: Path) -> list[str]:
    """Return the lines of `requirements.txt`, and the requirements of bookstitch with the extras that are named there."""
    text = read_exactly(root / "requirements.txt").removeprefix("\N{BYTE ORDER MARK}")
    bracketed_extras = "".join(re.findall(VENDORED_WHEEL + r"(\[.*\])", text))
    extras = re.findall(r"[\w-]+", bracketed_extras)
    metadata = (TEMPLATE / "METADATA.txt").read_text("utf8")
    bookstitch_requirements = re.findall(r'^Requires-Dist: (.*?)(?:; extra == "(.*)")?$', metadata, re.MULTILINE)
    return text.splitlines() + [requirement for requirement, extra in bookstitch_requirements if not extra or extra in extras]


def version_notes(root: Path) -> list[str]:
    """Return a note if the workflow would not install the versions that are installed here."""
    from packaging.version import InvalidVersion, Version  # here, so that `new` needs nothing but Python

    command = advice.command_for(root, "workflow")
    for wheel in root.glob("vendor/bookstitch-*-py3-none-any.whl"):
        try:
            wheel_version = Version(wheel.name.split("-")[1])
        except InvalidVersion:  # pip cannot install it either
            continue
        difference = f"The workflow publishes with bookstitch {wheel_version}, from vendor/, but you have {own_version()}."
        if wheel_version < Version(own_version()):
            return [f"{difference} The older one may publish what yours holds back. Run `{command}`, and commit its changes."]
        if wheel_version > Version(own_version()):  # that command would undo a co-author's upgrade
            return [f"{difference} Upgrade yours to see the site as it will be published."]
    if not versions.is_generated(root / versions.FILE):
        return []
    try:
        package_names = versions.outdated_packages(root, requirements(root))
    except BookError as error:  # the site does not depend on that file
        return list(error.problems)
    if not package_names:
        return []
    listing = ", ".join(package_names[:NAMES_LISTED]) + (" and more" if len(package_names) > NAMES_LISTED else "")
    return [f"{versions.FILE} lacks your version of {listing}. To publish with yours, run `{command}`."]


def set_up_workflow(repository: Path, book_folder: str, install_command: str) -> list[str]:
    """Write the workflow, or bring the checkout, the Python and the packages of an earlier one up to date. Returns notes."""
    path = repository / WORKFLOW
    template = (TEMPLATE / "pages.yml").read_text("utf8")
    folders = {".": book_folder, "_build/html": Path(book_folder, "_build/html").as_posix()}
    if path.exists():
        text = read_exactly(path)
        for folder in folders.values():  # release 0.5.0 escaped them
            text = text.replace(json.dumps(folder), yaml_string(folder))
        working_directories = re.findall(r'working-directory: (".*")', text) or ['"."']
        is_generated = text.startswith(template.splitlines()[0])
        if not is_generated or working_directories != [yaml_string(book_folder)]:
            commands = f"`{install_command} -c {versions.FILE}` and `python -m bookstitch build`"
            return [f"Kept your {WORKFLOW}. To publish this book, it has to run {commands} in the book's folder."]
    else:
        text = template
        for default_folder, folder in folders.items():
            text = text.replace(yaml_string(default_folder), yaml_string(folder))
        text = text.replace(INSTALL_COMMAND, install_command)
    text = re.sub(BARE_INSTALL_COMMAND, install_command, text)
    text = re.sub(r'(?<=python-version: ")[\d.]+', f"{sys.version_info.major}.{sys.version_info.minor}", text)
    text = re.sub(rf"{INSTALL_COMMAND}(?=\r?\n)", f"{INSTALL_COMMAND} -c {versions.FILE}", text)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(with_whole_checkout(text, repository).encode("utf8", "surrogateescape"))
    return []


def yaml_string(text: str) -> str:
    """JSON would escape an emoji as two surrogates, which YAML does not join."""
    return json.dumps(text, ensure_ascii=False)


def with_whole_checkout(workflow: str, repository: Path) -> str:
    """Return a workflow that also fetches the files of Git LFS, and the submodules if there are any."""

    def whole_checkout(step: re.Match[str]) -> str:
        indent, newline = step.groups()
        lines = [step[0].splitlines()[0], f"{indent}  with:", f"{indent}    lfs: true"]
        if (repository / ".gitmodules").exists():
            lines.append(f"{indent}    submodules: recursive")
        return newline.join(lines) + newline

    return re.sub(CHECKOUT_STEP, whole_checkout, workflow)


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


def add_lines(path: Path, lines: list[str]) -> None:
    """Append the lines that a file lacks. Raises `BookError`."""
    old_text = read_exactly(path)
    if missing_lines := [line for line in lines if line not in old_text.splitlines()]:
        line_break = "\n" if old_text and not old_text.endswith("\n") else ""
        new_text = old_text + line_break + "".join(f"{line}\n" for line in missing_lines)
        path.write_bytes(new_text.encode("utf8", "surrogateescape"))  # a line may hold a file's name


def own_version() -> str:
    metadata = (TEMPLATE / "METADATA.txt").read_text("utf8")
    return str(re.findall(r"^Version: (.*)", metadata, re.MULTILINE)[0])


def write_wheel(folder: Path) -> Path:
    """Pack this package. The template has its metadata, since that of an editable installation may be out of date."""
    metadata = (TEMPLATE / "METADATA.txt").read_text("utf8")
    versioned_name = f"bookstitch-{own_version()}"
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
