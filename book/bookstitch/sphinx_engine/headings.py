"""The headings of a demo. Within a chapter they stay out of the table of contents; on a page of its own they are sections.

Sphinx finds only the sections that lie directly in other sections. So a demo's sections follow its box while the page is read, and
go into the box when the page is written.
"""

from __future__ import annotations

from typing import Any

from docutils import nodes

from bookstitch.sphinx_engine.links import ancestors

BOX = "bookstitch_box"  # on a section: the id of the box that it belongs in
LEVEL_MAX = 6


def keep_levels(box: nodes.Element, place: nodes.Element) -> None:
    """Rank a demo's headings below the section that holds ``place``."""
    depth = sum(isinstance(each, nodes.section) for each in ancestors(place))
    headings = [each for each in box.findall(nodes.rubric) if "level" in each]
    top = min((each["level"] for each in headings), default=0)
    for each in headings:
        each["level"] = each["heading-level"] = min(each["level"] - top + max(depth, 1) + 1, LEVEL_MAX)


def make_sections(document: nodes.document, box: nodes.Element) -> None:
    """Turn the headings of a box into sections that follow it. A box in an admonition, a list or the like stays as it is."""
    if not isinstance(box.parent, nodes.section):
        return
    outside = nodes.Element()
    opened: list[tuple[int, nodes.Element]] = [(0, outside)]
    for child in list(box.children):
        if isinstance(child, nodes.rubric) and "level" in child:
            box.remove(child)
            opened = [(level, section) for level, section in opened if level < child["level"]]
            section = section_for(document, child)
            opened[-1][1].append(section)
            opened.append((child["level"], section))
        elif opened[1:]:
            box.remove(child)
            opened[-1][1].append(child)
    after = box.parent.index(box) + 1
    for offset, top in enumerate(outside.findall(lambda node: node.parent is outside)):
        top[BOX] = box["ids"][0]  # type: ignore[index]
        box.parent.insert(after + offset, top)


def section_for(document: nodes.document, heading: nodes.Element) -> nodes.Element:
    title = nodes.title(heading.rawsource, "", *(each for each in heading.children if not isinstance(each, nodes.system_message)))
    section = nodes.section("", title, **{name: value for name, value in heading.attributes.items() if "level" not in name})
    section.source, section.line = title.source, title.line = heading.source, heading.line
    document.ids.update(dict.fromkeys(section["ids"], section))
    return section


def on_resolved(_app: Any, doctree: nodes.document, _docname: str) -> None:
    """Move the sections into their box."""
    for section in [each for each in doctree.findall(nodes.section) if BOX in each]:
        box: Any = section.parent[section.parent.index(section) - 1]
        if section[BOX] in box.get("ids", ()):
            section.parent.remove(section)
            box += section
