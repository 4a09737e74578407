"""The `edition` directive, which shows the commit, the date and the package versions of a build.

A page that says "captured from actual execution" must say which code was executed. In MyST:

    ```{edition}
    :packages: durable-book msgspec papermill
    ```

prints a short list. The date is the day of the build in UTC, or that of `SOURCE_DATE_EPOCH`, so that a reproducible
build stays reproducible. `extension` reads the page again when any of these values changes.
Limit: outside a git checkout there is no commit, and it says so.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any, ClassVar

from docutils import nodes
from docutils.parsers.rst import directives
from sphinx.util.docutils import SphinxDirective

from bookstitch.publishing.edition import edition_entries, edition_text
from bookstitch.stitching.build_state import page_of

PACKAGES = ("jupyter-book", "myst-nb", "papermill", "ipykernel")


class Edition(SphinxDirective):
    """The `edition` directive: a field list of commit, date and versions."""

    option_spec: ClassVar[dict[str, Any] | None] = {"packages": directives.unchanged_required}

    def run(self) -> list[nodes.Node]:
        root = Path(self.env.srcdir)
        page = page_of(self.env)
        packages = tuple(self.options.get("packages", " ".join(PACKAGES)).split())
        page.editions.append((packages, edition_text(root, packages)))
        rows = [
            nodes.field("", nodes.field_name("", name), nodes.field_body("", nodes.paragraph("", value)))
            for name, value in edition_entries(root, packages)
        ]
        return [nodes.field_list("", *rows, classes=["edition"])]
