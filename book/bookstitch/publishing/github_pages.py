"""Writes the files that GitHub needs to publish a book: a workflow, `requirements.txt`, `.gitignore`, and bookstitch itself.

bookstitch is not on PyPI, where anybody could take its name. So the book carries a wheel of the bookstitch that is running, and
`requirements.txt` names that file. The workflow, Binder and co-authors all get the version that the author has.
"""

from __future__ import annotations

import base64
import codecs
import hashlib
import re
from pathlib import Path

from bookstitch.files import files, zipped

PACKAGE = Path(__file__).parents[1]
TEMPLATE = PACKAGE / "template" / "github"
WORKFLOW = ".github/workflows/pages.yml"
WHEEL = b"Wheel-Version: 1.0\nGenerator: bookstitch\nRoot-Is-Purelib: true\nTag: py3-none-any\n"
ENTRY_POINTS = b"[console_scripts]\nbookstitch = bookstitch.__main__:main\n"
VENDORED = r"\./vendor/bookstitch-[^-]+-py3-none-any\.whl"


def set_up(root: Path, extras: str = "", *, is_strict: bool = True) -> None:
    """Write the wheel, and whatever else is missing. The author's own lines and workflow are kept.

    A strict workflow publishes nothing if the build has a warning.
    """
    for old in root.glob("vendor/bookstitch-*-py3-none-any.whl"):
        old.unlink()
    wheel = f"./vendor/{write_wheel(root / 'vendor').name}"
    requirements = root / "requirements.txt"
    text, encoding = read_exactly(requirements)
    if re.search(VENDORED, text):
        requirements.write_bytes(re.sub(VENDORED, wheel, text).encode(encoding))
    else:
        comment = "# Add the packages that your notebooks import. bookstitch is not on PyPI, so the book carries a copy."
        add_lines(requirements, [comment, f"{wheel}[{extras}]" if extras else wheel])
    add_lines(root / ".gitignore", (TEMPLATE / "gitignore.txt").read_text("utf8").splitlines())
    if not (root / WORKFLOW).exists():
        (root / WORKFLOW).parent.mkdir(parents=True, exist_ok=True)
        workflow = (TEMPLATE / "pages.yml").read_bytes()
        (root / WORKFLOW).write_bytes(workflow if is_strict else workflow.replace(b"build -W", b"build"))


def read_exactly(path: Path) -> tuple[str, str]:
    """Return a file's text, or "", and an encoding that gives its bytes back. In PowerShell, `pip freeze >` writes UTF-16."""
    content = path.read_bytes() if path.exists() else b""
    encoding = "utf-16-le" if content.startswith(codecs.BOM_UTF16_LE) else "latin-1"
    return content.decode(encoding), encoding


def add_lines(path: Path, lines: list[str]) -> None:
    """Append the lines that a file lacks."""
    old, encoding = read_exactly(path)
    if missing := [line for line in lines if line not in old.splitlines()]:
        start = "\n" if old and not old.endswith("\n") else ""
        path.write_bytes((old + start + "".join(f"{line}\n" for line in missing)).encode(encoding))


def write_wheel(folder: Path) -> Path:
    """Pack this package. The template has its metadata, since an installation as part of `durable-book` has none of its own."""
    metadata = (TEMPLATE / "METADATA.txt").read_text("utf8")
    name = "bookstitch-" + re.findall(r"^Version: (.*)", metadata, re.MULTILINE)[0]
    content = {path.relative_to(PACKAGE.parent).as_posix(): path.read_bytes() for path in files(PACKAGE)}
    content |= {f"{name}.dist-info/METADATA": metadata.encode(), f"{name}.dist-info/WHEEL": WHEEL}
    content[f"{name}.dist-info/entry_points.txt"] = ENTRY_POINTS
    hashes = {path: base64.urlsafe_b64encode(hashlib.sha256(data).digest()).decode().rstrip("=") for path, data in content.items()}
    record = "".join(f"{path},sha256={hashes[path]},{len(data)}\n" for path, data in content.items())
    content[f"{name}.dist-info/RECORD"] = f"{record}{name}.dist-info/RECORD,,\n".encode()
    folder.mkdir(exist_ok=True)
    (wheel := folder / f"{name}-py3-none-any.whl").write_bytes(zipped(content))
    return wheel
