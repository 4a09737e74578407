"""The pages of the book, in reading order."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from sphinx import addnodes
from sphinx.environment import BuildEnvironment


@dataclass(frozen=True)
class Page:
    name: str  # its path in the site, without a suffix
    title: str
    part: str  # the caption above it in the table of contents; empty for the first page
    depth: int  # 0 for the first page, 1 for a chapter, 2 for a chapter's further pages


def contents(env: BuildEnvironment) -> list[Page]:
    def walk(name: str, part: str, depth: int) -> Iterator[Page]:
        yield Page(name, env.titles[name].astext(), part, depth)
        for tree in env.tocs[name].findall(addnodes.toctree):
            for child in tree["includefiles"]:
                yield from walk(child, tree.get("caption") or part, depth + 1)

    return list(walk(env.config.root_doc, "", 0))
