"""Looks up what one page may show of another: numbers, titles, citations and glued values.

Sphinx writes a page again when its own numbers change, but not the pages that refer to them. So `incremental` hashes all this.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any

from docutils import nodes
from myst_nb.ext.glue.crossref import read_glue_cache
from sphinx.application import Sphinx

from bookstitch.caching.fingerprints import digest


def forget_section_numbers(_app: Sphinx, env: Any) -> None:
    """Let Sphinx number the sections afresh. It would leave the old numbers on a page that is no longer numbered."""
    references = [reference for toc in env.tocs.values() for reference in toc.findall(nodes.reference)]
    for node in (*references, *env.titles.values()):
        node.attributes.pop("secnumber", None)


def numbers_at(env: Any, docname: str, node_id: str) -> list[object]:
    """Return the number of a figure, table, equation or the like, and that of a section, whichever has this id."""
    if page := env.bookstitch.get(docname):
        node_id = page.first_ids.get(node_id, node_id)
    figure_numbers = {kind: numbers[node_id] for kind, numbers in env.toc_fignumbers.get(docname, {}).items() if node_id in numbers}
    section_numbers = env.toc_secnumbers.get(docname, {})
    return [figure_numbers, section_numbers.get(f"#{node_id}", section_numbers.get(""))]


def link_text(env: Any, target: str) -> list[object]:
    """Return the title and the numbers that a link to a label or an equation may show."""
    parts = [env.domaindata["std"]["labels"].get(target.lower())]
    if place := env.domaindata["std"]["anonlabels"].get(target.lower()):
        parts += numbers_at(env, *place)
    if equation := env.domaindata["math"]["objects"].get(target):
        docname, number_in_page = equation
        parts += [docname, number_in_page, numbers_at(env, docname, nodes.make_id(f"equation-{target}"))]
    return parts


def theorems(env: Any) -> dict[str, object]:
    """Return the kind, page and number of each label of sphinx-proof. Its domain lists no targets."""
    return {label: (entry, numbers_at(env, entry["docname"], label)) for label, entry in getattr(env, "proof_list", {}).items()}


def exercises(env: Any) -> dict[str, object]:
    """Return what sphinx-exercise makes its titles from. A solution, and a link to one, show its exercise's title and number."""
    return {
        label: (entry["node"][0].pformat(), entry["node"].get("target_label"), numbers_at(env, entry["docname"], label))
        for label, entry in getattr(env, "sphinx_exercise_registry", {}).items()
    }


def citations(env: Any) -> list[str]:
    """Return what sphinxcontrib-bibtex makes its bibliographies and labels from. Its domain lists no targets."""
    records = env.domaindata.get("cite", {})
    if "bibdata" not in records:  # another extension may have a domain of that name
        return []
    references = [reference._replace(line=0) for reference in records["citation_refs"]]
    labels = [(entry.bibliography_key, entry.citation_id, entry.key, entry.formatted_entry.label) for entry in records["citations"]]
    return sorted(map(str, [*references, *labels, *records["bibdata"].bibfiles.items()]))


def glued_values(env: Any) -> dict[tuple[str, str], str]:
    """Return a hash of each value that a page quotes from another, by that page's name and the key.

    It also deletes the values of a page that has gone, or glues nothing any more. MyST-NB would keep showing them.
    """
    folder = env.mystnb_config.output_folder
    read_glue_cache.cache_clear()  # an earlier build in this process may have filled it
    digests = {}
    for docname, key in sorted({glue_key for page in env.bookstitch.values() for glue_key in page.glue_keys}):
        if not env.nb_metadata.get(docname, {}).get("glue"):
            Path(folder, f"{docname}.glue.json").unlink(missing_ok=True)
        digests[docname, key] = digest(read_glue_cache(folder, docname).get(key))
    return digests
