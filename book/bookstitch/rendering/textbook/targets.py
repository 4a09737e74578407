"""Finds what a label names, and its number, once Sphinx has numbered the book.

Sphinx has a role for each kind of target, and its `numref` loads the target's whole page for every link.
"""

from __future__ import annotations

from typing import Any, NamedTuple

from docutils import nodes
from sphinx.locale import get_translation
from sphinx.util.nodes import clean_astext

from bookstitch.messages import translate


class Target(NamedTuple):
    docname: str
    node_id: str
    title: str  # its heading or its caption, if it has one
    number: str = ""  # such as "2.1 (a)", if it has one
    form: str = "%s"  # the words around the number, such as "Fig. %s"

    @property
    def name(self) -> str:
        """The text of a link to the target, such as `Fig. 2.1`."""
        if not self.number:
            return self.title or self.node_id
        return self.form.replace("%s", self.number).replace("{number}", self.number)


def target_of(env: Any, label: str) -> Target | None:
    if theorem := getattr(env, "proof_list", {}).get(label):
        word = str(get_translation("proof")(theorem["realtype"].title()))
        _kind, number = figure_number(env, theorem["docname"], label)
        return Target(theorem["docname"], label, "" if number else word, number, f"{word} %s")
    if equation := env.domaindata["math"]["objects"].get(label):
        docname, number_in_page = equation
        node_id = nodes.make_id(f"equation-{label}")
        number = figure_number(env, docname, node_id)[1] if env.config.math_numfig else ""
        return Target(docname, node_id, "", number or str(number_in_page), env.config.math_eqref_format or "(%s)")
    labels = env.domaindata["std"]
    docname, node_id = labels["anonlabels"].get(label.lower(), ("", ""))
    if docname not in env.bookstitch:
        return None
    *_, title = labels["labels"].get(label.lower(), ("",))
    page = env.bookstitch[docname]
    first_id = page.first_ids.get(node_id, node_id)
    kind, number = figure_number(env, docname, first_id)
    if number:
        return Target(docname, node_id, title, f"{number} {page.panel_letters.get(node_id, '')}".strip(), form_of(env, kind))
    is_title = title == clean_astext(env.titles[docname])
    section_numbers = env.toc_secnumbers.get(docname, {})
    levels = section_numbers.get(f"#{first_id}", section_numbers.get("") if is_title else None) or ()
    number = ".".join(map(str, levels))
    if len(levels) != 1:
        return Target(docname, node_id, title, number, form_of(env, "section"))
    form = translate("Chapter {number}") if number.isdigit() else translate("Appendix {number}")
    return Target(docname, node_id, title, number, form)


def figure_number(env: Any, docname: str, node_id: str) -> tuple[str, str]:
    """Return the kind and the number of a figure, a table, a theorem or the like. Both are empty if it has no number."""
    for kind, numbers in env.toc_fignumbers.get(docname, {}).items():
        if node_id in numbers:
            return kind, ".".join(map(str, numbers[node_id]))
    return "", ""


def form_of(env: Any, kind: str) -> str:
    return str(env.config.numfig_format.get(kind, "%s"))
