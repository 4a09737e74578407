"""When is a result stale? The key under which an execution is kept.

A result may be reused while everything that could change it is the same: the notebook's code, tags and kernel, the library's
source, the files beside the notebooks, the parameters, this generator, and the version of every installed package. The key is a
hash of all that, and is part of the result's file name. Files elsewhere are known only after a run (`inputs`). A notebook's prose
is not in the key, so editing it executes nothing.

Limit: upgrading a package that no demo imports still runs them all again. Wrong output costs more than a minute of kernels.
"""

from __future__ import annotations

import hashlib
import importlib.metadata
import json
import sys
from functools import cache
from pathlib import Path

from bookstitch.config.settings import Settings
from bookstitch.files import files, fingerprint
from bookstitch.notebooks.discovery import Demo
from bookstitch.notebooks.inputs import neighbours

DIGEST_CHARS = 24  # 96 bits


def digest(*parts: object) -> str:
    return hashlib.sha256(json.dumps(parts, sort_keys=True, default=str).encode()).hexdigest()[:DIGEST_CHARS]


def common_digest(settings: Settings) -> str:
    """The part of the key that all notebooks of a book share."""
    generator = {path.name: fingerprint(path) for path in Path(__file__).parent.glob("*.py")}
    sources = {settings.name(path): fingerprint(path) for source in settings.sources for path in files(source)}
    return digest(generator, sources, neighbours(settings), settings.parameters, settings.leaks, versions(settings.root))


def demo_digest(demo: Demo, common: str, kernel: object = None) -> str:
    """The key of one notebook."""
    return digest(common, kernel, [(cell["source"], cell.get("metadata", {}).get("tags", [])) for cell in demo.code])


def variant(settings: Settings) -> str:
    """Identifies each of the sites that are built from one folder, so that none of them deletes another's results."""
    return digest(settings.name(settings.notebooks), settings.parameters, settings.leaks, sys.prefix)[:8]


@cache
def versions(root: Path) -> tuple[str, ...]:
    """This Python and every package that it can import, as `name==version`, in order."""
    # `python -m` puts the current folder on the path and other commands do not; all must arrive at the same key
    path = [entry for entry in sys.path if Path(entry).resolve() not in (Path.cwd(), root)]
    found = {f"{about['Name']}=={about['Version']}" for about in (d.metadata for d in importlib.metadata.distributions(path=path))}
    return (f"python=={sys.version}", *sorted(found))
