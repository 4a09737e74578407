"""The files and links with which a page offers a notebook."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from docutils import nodes
from sphinx import addnodes

from bookstitch import privacy
from bookstitch.notebooks.discovery import Key, Notebook
from bookstitch.publishing import notebook_links
from bookstitch.stitching.build_state import build_of, page_of


def notebook_downloads(env: Any, key: Key) -> list[Path]:
    """Return the files in which the page that is being read offers a notebook of the book. The first has the author's format.

    A notebook with secret code has none.
    """
    build = build_of(env)
    page = page_of(env)
    result = build.results[key]
    if privacy.has_secret_code(build.settings, result.demo.path):
        return []
    if build.dry:
        return [result.demo.path]
    if key not in build.downloads:
        build.downloads[key] = notebook_links.downloads(build.settings, result)
    page.download_stamps[key] = result.stamp
    for path in build.downloads[key]:
        env.note_dependency(str(path))
        page.originals[path] = [result.demo.path]
    return build.downloads[key]


def download_and_launch_links(env: Any, demo: Notebook) -> list[nodes.Node]:
    """Return the links that download a demo, and those that open it elsewhere."""
    build = build_of(env)
    links: list[nodes.Node] = []
    download_paths = notebook_downloads(env, demo.key)
    if not download_paths:
        return []
    for path in download_paths:
        link_text = nodes.literal("", path.name if path.name == demo.path.name else path.suffix)
        target = "/" + build.settings.name(path)
        links.append(addnodes.download_reference("", "", link_text, reftarget=target, refdoc="", classes=["bookstitch-source"]))
    for label, address in notebook_links.launch_addresses(build.settings, demo, "bookstitch-site:").items():
        links.append(nodes.reference("", label, refuri=address, classes=["bookstitch-launch"]))
    spaced_links = [node for link in links for node in (nodes.Text(" "), link)]
    return spaced_links[1:]
