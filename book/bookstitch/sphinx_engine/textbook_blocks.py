"""Keeps sphinx-design, sphinx-proof and sphinx-exercise from changing or slowing a book that has them on and does not use them."""

from __future__ import annotations

import re
from typing import Any
from weakref import WeakKeyDictionary

from docutils.nodes import make_id
from sphinx.application import Sphinx
from sphinx.config import Config
from sphinx_proof.directive import ElementDirective
from sphinx_proof.domain import ProofDomain
from sphinx_proof.proof_type import PROOF_TYPES

STYLE_SHEETS = {  # for each extension, its style sheet and the start of a block that needs it
    "sphinx_proof": ("_static/proof.css", re.compile(r'<div class="proof\b')),
    "sphinx_exercise": ("_static/exercise.css", re.compile(r'<div class="(exercise|solution)\b[^"]*\badmonition')),
}
ALL_TRANSFORMS: WeakKeyDictionary[Sphinx, list[Any]] = WeakKeyDictionary()


class Theorem(ElementDirective):  # type: ignore[misc]
    """Makes up a label with the page's name. sphinx-proof's own would be `theorem-0` on every page, which it then warns of."""

    def run(self) -> Any:
        self.options.setdefault("label", make_id(f"{self.name} {self.env.docname} {self.env.new_serialno(self.name)}"))
        return super().run()


class TheoremDomain(ProofDomain):  # type: ignore[misc]
    """sphinx-proof's domain, which would make Sphinx read all pages in one process."""

    directives = ProofDomain.directives | dict.fromkeys(PROOF_TYPES, Theorem)

    def merge_domaindata(self, _docnames: object, _other_data: object) -> None:
        """The domain has no data: the extension keeps its labels elsewhere, and merges them."""


def setup(app: Sphinx) -> None:
    app.connect("config-inited", on_config)
    app.connect("env-updated", drop_idle_transforms)
    app.connect("html-page-context", on_page)


def on_config(app: Sphinx, _config: Config) -> None:
    if app.registry.domains.get(ProofDomain.name) is ProofDomain:
        app.add_domain(TheoremDomain, override=True)


def drop_idle_transforms(app: Sphinx, env: Any) -> None:
    """Spare a book the transforms of blocks that it lacks. Each of them would search every page."""
    is_used = {
        "sphinx_design": any(page.has_design for page in env.bookstitch.values()),
        "sphinx_exercise": bool(getattr(env, "sphinx_exercise_registry", None)),
    }
    transforms = ALL_TRANSFORMS.setdefault(app, list(app.registry.post_transforms))  # a later build may need them
    app.registry.post_transforms[:] = [kind for kind in transforms if is_used.get(kind.__module__.partition(".")[0], True)]


def on_page(app: Sphinx, _docname: str, _template: str, context: dict[str, Any], _doctree: Any) -> None:
    """Leave out the style sheet of blocks that a page lacks. It would also colour a lesson's own `<div class="example">`."""
    for extension, (file_name, block) in STYLE_SHEETS.items():
        if extension in app.extensions and not block.search(context.get("body", "")):
            sheets = context.get("css_files", [])  # Sphinx fills this list anew for each page
            sheets[:] = [sheet for sheet in sheets if getattr(sheet, "filename", sheet) != file_name]
