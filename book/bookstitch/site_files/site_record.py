"""The record of a site: the files that builds wrote into it, and which of the author's files they hold.

It is kept in the cache. Sphinx's environment does not survive `-W`, and the site itself must not name what is held back.
"""

from __future__ import annotations

import json
import posixpath
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from bookstitch import advice
from bookstitch.caching import store
from bookstitch.caching.fingerprints import digest
from bookstitch.config.settings import Settings
from bookstitch.files import write_atomically
from bookstitch.names import by_folder

PAGE = "a page"  # the reason of a file that is a page
IN_LIVE = "in bookstitch_live"
IN_SOURCES = "in bookstitch_sources"
REASONS_LISTED = 4  # for one folder, in a build's report
NAMES_LISTED = 8  # of one folder, in a build's report


class Origin(NamedTuple):
    """One of the author's files in the site."""

    source: str  # its name from the book's folder
    reason: str  # such as "a picture in week1/plots.ipynb"


Origins = dict[str, list[Origin]]
"""The author's files in each file of the site, by its name there."""


@dataclass
class SiteRecord:
    origins: Origins = field(default_factory=dict)  # of the files that a page or an option has asked for
    other_files: list[str] = field(default_factory=list)  # those that Sphinx, the theme and extensions have written
    held_back: dict[str, str] = field(default_factory=dict)  # why each file that the book mentions is not published
    announced: list[str] = field(default_factory=list)  # the author's files in the site, as the author was last told
    layout: str = ""  # a hash of the options, the pages' names and the static files; empty until a build has finished
    page_stamps: dict[str, str] = field(default_factory=dict)  # a hash of all that each page was written from

    @classmethod
    def load(cls, settings: Settings, site: Path) -> SiteRecord | None:
        """Return a site's record, or None if it is missing or damaged."""
        content = store.read(record_path(settings, site))
        try:
            origins = {name: [Origin(*origin) for origin in origins] for name, origins in content.pop("origins").items()}
            return cls(origins, **content)
        except (AttributeError, KeyError, TypeError):
            return None

    def save(self, settings: Settings, site: Path) -> None:
        path = record_path(settings, site)
        path.parent.mkdir(parents=True, exist_ok=True)
        write_atomically(path, json.dumps(vars(self)))

    def reasons_by_source(self) -> dict[str, list[str]]:
        reasons: dict[str, list[str]] = defaultdict(list)
        for source, reason in sorted({origin for origins in self.origins.values() for origin in origins}):
            reasons[source].insert(0 if reason == PAGE else len(reasons[source]), reason)
        return dict(reasons)


def record_path(settings: Settings, site: Path) -> Path:
    return settings.cache / "sites" / f"{digest(settings.name(site.resolve()))}.json"


def summary(heading: str, reason_by_name: dict[str, str], other_lines: Iterable[str] = ()) -> list[str]:
    """Return a heading, and a line for the files of each folder that share their reason. Without files, there are no lines."""
    names_by_reason: dict[str, list[str]] = defaultdict(list)
    for name, reason in sorted(reason_by_name.items()):
        names_by_reason[reason].append(name)
    lines = list(other_lines)
    for reason, names in names_by_reason.items():
        for folder, file_names in by_folder(names).items():
            listing = f"{folder}: {', '.join(file_names[:NAMES_LISTED])}"
            if len(file_names) == 1:
                listing = folder.removeprefix("./") + file_names[0]
            elif len(file_names) > NAMES_LISTED:
                listing += f" and {len(file_names) - NAMES_LISTED} more"
            lines.append(advice.printable(f"  {listing} ({reason})" if reason else f"  {listing}"))
    return [heading, *sorted(lines)] if lines else []


def changes(settings: Settings, record: SiteRecord) -> list[str]:
    """Return the lines that say which of the author's files have joined or left the site since the author was last told."""
    reasons_by_source = record.reasons_by_source()
    announced_sources = set(record.announced)
    reason_by_new_file = {source: reasons[0] for source, reasons in reasons_by_source.items() if source not in announced_sources}
    folder_lines = []
    for folder, reason in [(settings.live, IN_LIVE), *((source, IN_SOURCES) for source in settings.sources)]:
        prefix = f"{settings.name(folder)}/" if folder else ""
        names = [name for name in reason_by_new_file if name.startswith(prefix) and reason in reasons_by_source[name]]
        if len(names) > NAMES_LISTED:  # a few files that join later are still named
            folder_lines.append(advice.printable(f"  {prefix}: {len(names)} files ({reason})"))
            for name in names:
                del reason_by_new_file[name]
    reasons_by_folder: dict[str, set[str]] = defaultdict(set)
    for source, reason in reason_by_new_file.items():
        reasons_by_folder[posixpath.dirname(source)].add(reason)
    joined_files = {}
    for source, reason in reason_by_new_file.items():
        is_shared_folder = len(reasons_by_folder[posixpath.dirname(source)]) > REASONS_LISTED  # such as that of all pictures
        joined_files[source] = "for several pages" if is_shared_folder and reason != PAGE else reason
    departed_files = dict.fromkeys(announced_sources - reasons_by_source.keys(), "")
    return summary("bookstitch: joined the site:", joined_files, folder_lines) + summary(
        "bookstitch: left the site:", departed_files
    )


def full_listing(record: SiteRecord) -> list[str]:
    """Return a line for each of the author's files that is published or held back."""
    lines = ["Published:", *(f"  {source}: {'; '.join(reasons)}" for source, reasons in record.reasons_by_source().items())]
    if record.held_back:
        lines += ["Not published:", *(f"  {source}: {reason}" for source, reason in sorted(record.held_back.items()))]
    if not record.layout:
        lines.append("The last build did not finish. Build again before you publish.")
    return list(map(advice.printable, lines))
