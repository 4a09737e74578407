"""The headings of a demo. Within a chapter they stay out of the table of contents; on a page of its own they are sections.

Sphinx finds only the sections that lie directly in other sections. So a demo's sections follow its box while the page is read, and
go into the box when the page is written.
"""

from __future__ import annotations

from typing import Any

from docutils import nodes

BOX = "bookstitch_box"  # on a section: the id of the box that it belongs in
LEVEL_MAX = 6


def is_titled_section(node: nodes.Node | None) -> bool:
    """Whether a node is the section of a heading. Extensions also use sections as plain wrappers, which may be empty."""
    return isinstance(node, nodes.section) and len(node) > 0 and isinstance(node[0], nodes.title)


def section_depth(node: nodes.Element) -> int:
    """Return how many titled sections enclose a node."""
    depth = 0
    while node.parent is not None:
        node = node.parent
        depth += is_titled_section(node)
    return depth


def rank_below_enclosing_section(box: nodes.Element, page_node: nodes.Element) -> None:
    """Rank a demo's headings below the section that holds ``page_node``."""
    headings = [rubric for rubric in box.findall(nodes.rubric) if "level" in rubric]
    old_top_level = min((heading["level"] for heading in headings), default=0)
    new_top_level = max(section_depth(page_node), 1) + 1
    for heading in headings:
        heading["level"] = heading["heading-level"] = min(heading["level"] - old_top_level + new_top_level, LEVEL_MAX)


def make_sections(document: nodes.document, box: nodes.Element) -> None:
    """Turn the headings of a box into sections that follow it. A box in an admonition, a list or the like stays as it is."""
    if not is_titled_section(box.parent):
        return
    holder = nodes.Element()
    open_sections: list[tuple[int, nodes.Element]] = [(0, holder)]  # each with the level of its heading
    for child in list(box.children):
        if isinstance(child, nodes.rubric) and "level" in child:
            box.remove(child)
            open_sections = [(level, section) for level, section in open_sections if level < child["level"]]
            section = section_for(document, child)
            _, parent_section = open_sections[-1]
            parent_section.append(section)
            open_sections.append((child["level"], section))
        elif len(open_sections) > 1:
            box.remove(child)
            _, parent_section = open_sections[-1]
            parent_section.append(child)
    index_after_box = box.parent.index(box) + 1
    for offset, top_section in enumerate(holder.findall(lambda node: node.parent is holder)):
        top_section[BOX] = box["ids"][0]  # type: ignore[index]
        box.parent.insert(index_after_box + offset, top_section)


def section_for(document: nodes.document, heading: nodes.Element) -> nodes.Element:
    title_nodes = [child for child in heading.children if not isinstance(child, nodes.system_message)]
    title = nodes.title(heading.rawsource, "", *title_nodes)
    attributes = {name: value for name, value in heading.attributes.items() if "level" not in name}
    section = nodes.section("", title, **attributes)
    section.source = title.source = heading.source
    section.line = title.line = heading.line
    document.ids.update(dict.fromkeys(section["ids"], section))
    return section


def on_resolved(_app: Any, doctree: nodes.document, _docname: str) -> None:
    """Move the sections into their box."""
    demo_sections = [section for section in doctree.findall(nodes.section) if BOX in section]
    for section in demo_sections:
        box: Any = section.parent[section.parent.index(section) - 1]
        if section[BOX] in box.get("ids", ()):
            section.parent.remove(section)
            box += section
