"""What a teacher gets besides the pages: the download for students, and an index of the exercises.

{published}`the download <build-your-own.zip>`     links to a file that the build puts beside the pages

```{exercises} ..                                  lists every `exercise` below that folder of pages
```
"""

from __future__ import annotations

import re
import zipfile
from collections.abc import Iterator
from pathlib import Path

from bookstitch.files import files
from byo import workspace
from docutils import nodes
from sphinx.util.docutils import ReferenceRole, SphinxDirective
from sphinx.util.osutil import relative_uri

HANDOUT = "build-your-own.zip"
LICENSE = Path(__file__).parents[2] / "LICENSE"
EXERCISE = re.compile(r"^```\{exercise\} exercises\..*\n((?::.*\n)+)", re.MULTILINE)  # not the example in the generator's manual
README = """\
Build your own

You need Python 3.11 or later, and nothing else. In this folder, run

    python -m byo check

It checks engine.py and cluster.py, one stage after another, until one goes wrong. The task of each stage is in byo/tasks, and in
the two notebooks, which you can work in instead. The book's part "Build your own" explains the ideas, and has hints.
"""


def write_handout(target: Path) -> None:
    """Write a reproducible zip with the starting files and the checker. The solutions are in neither."""
    content = {name: text.encode() for name, text in (workspace.starting_files() | {"README.txt": README}).items()}
    content |= {f"byo/{path.relative_to(workspace.HERE).as_posix()}": path.read_bytes() for path in files(workspace.HERE)}
    content |= {"LICENSE": LICENSE.read_bytes()} if LICENSE.exists() else {}
    with zipfile.ZipFile(target, "w") as archive:
        for name, data in sorted(content.items()):
            entry = zipfile.ZipInfo(f"{target.stem}/{name}")
            entry.external_attr = 0o644 << 16
            archive.writestr(entry, data, zipfile.ZIP_DEFLATED)


class Published(ReferenceRole):
    def run(self) -> tuple[list[nodes.Node], list[nodes.system_message]]:
        return [nodes.reference("", self.title, refuri=relative_uri(self.env.docname, self.target))], []


def exercises_in(folder: Path) -> Iterator[tuple[str, str, str]]:
    """Yield the title of each exercise below a folder, its address from there, and the subject of its page."""
    for page in folder.rglob("*.md"):
        text = page.read_text("utf8")
        for block in EXERCISE.findall(text):
            options = dict(re.findall(r"^:(\w+): *(.*)$", block, re.MULTILINE))
            subject = re.findall(r"^# (?:\d+\. )?([^:\n]*)", text, re.MULTILINE)[0]
            yield options["title"], f"{page.relative_to(folder).with_suffix('.html').as_posix()}#{options['name']}", subject


class Exercises(SphinxDirective):
    required_arguments = 1

    def run(self) -> list[nodes.Node]:
        folder = Path(self.env.relfn2path(self.arguments[0])[1])
        for page in folder.rglob("*.md"):
            self.env.note_dependency(str(page))
        listing = nodes.bullet_list(classes=["simple"])
        for title, address, subject in sorted(exercises_in(folder)):
            link = nodes.reference("", title.removeprefix("Exercise "), refuri=f"{self.arguments[0]}/{address}")
            listing += nodes.list_item("", nodes.paragraph("", "", link, nodes.Text(f" ({subject})")))
        return [listing]
