"""The name under which a notebook's result is kept.

It is a hash of the notebook's code, tags and kernel, the library's source, the files beside the notebooks, and the parameters.
Files elsewhere are known only after a run (`inputs`), and the `store` checks those, and the installed packages. Of a notebook's
prose, only the expressions of `{eval}` are in the hash, so editing the rest executes nothing.

Limit: upgrading a package that no demo imports still runs them all again. Wrong output costs more than a minute of kernels.
"""

from __future__ import annotations

from pathlib import Path

from bookstitch.caching.file_groups import is_picture
from bookstitch.caching.fingerprints import digest
from bookstitch.config.settings import Settings
from bookstitch.execution import inputs
from bookstitch.notebooks.discovery import Notebook
from bookstitch.notebooks.parameters import is_injected, sets_parameters
from bookstitch.notebooks.values import places_in


def common_digests(settings: Settings) -> list[str]:
    """The part of the hash that all demos of a book share, and that part as it is in the results of earlier versions.

    Up to version 0.10, the names of committed results count the stores beside the notebooks, and up to 0.3 the pictures too.
    """
    source_fingerprints = inputs.source_fingerprints(settings)
    neighbours = inputs.neighbour_fingerprints(settings)
    counted_files = {name: fingerprint for name, fingerprint in neighbours.items() if inputs.counts_for_every_demo(settings, name)}
    without_pictures = {name: fingerprint for name, fingerprint in neighbours.items() if not is_picture(Path(name))}
    return [digest(source_fingerprints, files, settings.parameters) for files in (counted_files, without_pictures, neighbours)]


def chapter_digest(settings: Settings, demo: Notebook, library_digest: str) -> str:
    """The part of a chapter's hash that takes the place of `common_digests`. ``library_digest`` is a hash of the library."""
    cells = demo.content["cells"]
    intended_errors = [(cells[cell_number - 1]["source"], error_type) for cell_number, error_type in demo.intended_errors().items()]
    return digest(library_digest, settings.parameters, demo.key, intended_errors, demo.allows_errors)


def demo_digest(demo: Notebook, common_digest: str, kernel: object = None, *, counts_empty_cells: bool = False) -> str:
    """The hash of one notebook. The results of version 0.5 and earlier count the empty cells, which Shift-Enter leaves behind."""
    sources_and_tags = [(cell["source"], cell.get("metadata", {}).get("tags", [])) for cell in demo.code_cells]
    counted_cells = [(source, tags) for source, tags in sources_and_tags if source.strip() or tags or counts_empty_cells]
    counted_cells += [(expression, [code_cell_count]) for code_cell_count, expression in places_in(demo.content["cells"])]
    tagged_cells = list(filter(sets_parameters, demo.content["cells"])) if demo.gets_parameters else []
    if len(tagged_cells) > 1 or any(map(is_injected, tagged_cells)):  # committed results without this part ran other cells
        return digest(common_digest, kernel, counted_cells, [cell["source"] for cell in tagged_cells])
    return digest(common_digest, kernel, counted_cells)
