"""Writes the files that GitHub needs to publish a book: a workflow, `requirements.txt`, `.gitignore`, and bookstitch itself.

bookstitch is not on PyPI, where anybody could take its name. So the book carries a wheel of the bookstitch that is running, and
`requirements.txt` names that file. The workflow, Binder and co-authors all get the version that the author has.
"""

from __future__ import annotations

import base64
import hashlib
import re
from pathlib import Path

from bookstitch.files import files, zipped

PACKAGE = Path(__file__).parents[1]
TEMPLATE = PACKAGE / "template" / "github"
WORKFLOW = ".github/workflows/pages.yml"
WHEEL = b"Wheel-Version: 1.0\nGenerator: bookstitch\nRoot-Is-Purelib: true\nTag: py3-none-any\n"
VENDORED = r"\./vendor/bookstitch-[^-]+-py3-none-any\.whl"


def set_up(root: Path, extras: str = "") -> None:
    """Write the wheel, and whatever else is missing. The author's own lines and workflow are kept."""
    for old in root.glob("vendor/bookstitch-*-py3-none-any.whl"):
        old.unlink()
    wheel = f"./vendor/{write_wheel(root / 'vendor').name}"
    requirements = root / "requirements.txt"
    if requirements.exists() and re.search(VENDORED.encode(), listed := requirements.read_bytes()):
        requirements.write_bytes(re.sub(VENDORED.encode(), wheel.encode(), listed))
    else:
        comment = "# Add the packages that your notebooks import. bookstitch is not on PyPI, so the book carries a copy."
        add_lines(requirements, [comment, f"{wheel}[{extras}]" if extras else wheel])
    add_lines(root / ".gitignore", (TEMPLATE / "gitignore.txt").read_text("utf8").splitlines())
    if not (root / WORKFLOW).exists():
        (root / WORKFLOW).parent.mkdir(parents=True, exist_ok=True)
        (root / WORKFLOW).write_bytes((TEMPLATE / "pages.yml").read_bytes())


def add_lines(path: Path, lines: list[str]) -> None:
    """Append the lines that a file lacks."""
    old = path.read_bytes() if path.exists() else b""
    if missing := [line for line in lines if line.encode() not in old.splitlines()]:
        start = b"\n" if old and not old.endswith(b"\n") else b""
        path.write_bytes(old + start + "".join(f"{line}\n" for line in missing).encode())


def write_wheel(folder: Path) -> Path:
    """Pack this package. The template has its metadata, since an installation as part of `durable-book` has none of its own."""
    metadata = (TEMPLATE / "METADATA.txt").read_text("utf8")
    name = "bookstitch-" + re.findall(r"^Version: (.*)", metadata, re.MULTILINE)[0]
    content = {path.relative_to(PACKAGE.parent).as_posix(): path.read_bytes() for path in files(PACKAGE)}
    content |= {f"{name}.dist-info/METADATA": metadata.encode(), f"{name}.dist-info/WHEEL": WHEEL}
    hashes = {path: base64.urlsafe_b64encode(hashlib.sha256(data).digest()).decode().rstrip("=") for path, data in content.items()}
    record = "".join(f"{path},sha256={hashes[path]},{len(data)}\n" for path, data in content.items())
    content[f"{name}.dist-info/RECORD"] = f"{record}{name}.dist-info/RECORD,,\n".encode()
    folder.mkdir(exist_ok=True)
    (wheel := folder / f"{name}-py3-none-any.whl").write_bytes(zipped(content))
    return wheel
