"""Copies files before a run, since the tracer cannot copy a file that native code, a command or another language is about to write.

1. A file that a write spells out, and a store that the code names, is copied whatever its size. Otherwise the run is refused.
2. The other suspects of the `run_watch` are copied, the smallest first, so that they can be put back.
3. If the code may write any file, those that git lacks are copied too. Any that exceed the allowance get a hard link, which takes
   no room, and outlasts everything but a change in place.
"""

from __future__ import annotations

import shutil
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from bookstitch.caching.file_tracer import NoCopyError, version_of
from bookstitch.caching.traces import Version
from bookstitch.writes import stores, writing_code
from bookstitch.writes.restore import is_page
from bookstitch.writes.run_watch import RunWatch

SUSPECT_BYTES_MAX = 500_000_000  # of the copies before one run
SPARE_BYTES_MAX = 1_000_000_000  # of the further copies, if the run is likely to write unseen
SPARE_FILES_MAX = 5_000  # of those copies
FEW_BYTES_MAX = 10_000_000  # of the further copies, if the tracer is likely to see every write
FILE_SHARE_MIN = 10_000  # a smaller file counts as this many bytes, since each copy takes time


def take(watch: RunWatch) -> None:
    """Raises `NoCopyError`."""
    originals = watch.originals
    authors_versions = {
        path: version for path, version in watch.versions_before.items() if version and watch.verdicts.may_be_authors(path, version)
    }
    named_stores = set(stores.stores_among(watch.named_files, {}).values()) if watch.writes.exist else set()
    store_files = {part for named_store in named_stores for part in stores.parts_of(named_store)}
    certain_files = (watch.targets & authors_versions.keys()) | store_files
    originals.copy_in_advance({path: version_of(path) for path in certain_files}, are_at_risk=True)

    def copy_smallest(paths: Iterable[Path], bytes_max: int, *, are_at_risk: bool) -> set[Path]:
        bytes_max = min(bytes_max, shutil.disk_usage(watch.settings.root).free // 2)
        versions = smallest(
            {path: watch.versions_before[path] for path in paths}, bytes_max, None if are_at_risk else SPARE_FILES_MAX
        )
        with suppress(NoCopyError):  # the run may well leave them alone
            originals.copy_in_advance(versions, are_at_risk=are_at_risk)
        return set(versions)

    uncopied_files = authors_versions.keys() - certain_files
    uncopied_files -= copy_smallest(watch.suspects & uncopied_files, SUSPECT_BYTES_MAX, are_at_risk=True)
    if not watch.may_write_anywhere:
        copy_smallest(watch.named_files & uncopied_files, FEW_BYTES_MAX, are_at_risk=False)
        return
    # Git may keep a notebook without its outputs.
    uncopied_files -= {path for path in originals.committed_files() if not is_page(path)}
    if watch.is_python and not writing_code.is_likely_unseen(watch.sources, watch.writes):
        copy_smallest(uncopied_files, FEW_BYTES_MAX, are_at_risk=False)
        return
    uncopied_files -= copy_smallest(uncopied_files, SPARE_BYTES_MAX, are_at_risk=False)
    originals.link_in_advance({path: authors_versions[path] for path in uncopied_files if path.is_relative_to(watch.settings.root)})
    # Only a copy can show that the run has added to the file of an earlier run.
    product_files = {path for path, version in watch.versions_before.items() if version} - authors_versions.keys()
    copy_smallest(product_files, FEW_BYTES_MAX, are_at_risk=False)


def smallest(version_by_path: dict[Path, Version], bytes_left: int, count_max: int | None) -> dict[Path, Version]:
    """Return the versions of as many files as fit into a number of bytes."""
    versions: dict[Path, Version] = {}
    for version, path in sorted((version, path) for path, version in version_by_path.items() if version)[:count_max]:
        bytes_left -= max(version[0], FILE_SHARE_MIN)
        if bytes_left < 0:
            break
        versions[path] = version
    return versions
