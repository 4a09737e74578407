"""Leaves the site as a clean build would write it, plus the files that the author has put there.

A file is the build's if `site_plan` lists it, or if it was written together with the pages. Usually a build deletes only the files
that have left the plan. Nobody can tell which other files depend on an option or a page, such as the theme's. So when those change,
or the last build did not finish, the build deletes all its other files too, and writes every page.
"""

from __future__ import annotations

import json
import os
import re
import shutil
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any
from urllib.parse import unquote

from sphinx.util import logging

from bookstitch import advice, privacy
from bookstitch.caching import store
from bookstitch.caching.fingerprints import digest, fingerprint
from bookstitch.config.settings import Settings
from bookstitch.files import file_stamp
from bookstitch.publishing import extension as publishing
from bookstitch.publishing import jupyterlite, notebook_links
from bookstitch.rendering.links import SITE_BUILDERS
from bookstitch.site_files import incremental, site_plan, site_record
from bookstitch.site_files.site_record import Origins, SiteRecord
from bookstitch.stitching.build_state import DRAFT, PREVIEW, build_of

log = logging.getLogger(__name__)
HELD_BACK_LINES_MAX = 10
SPHINX_STEMS = {"index", "search", "genindex", "py-modindex", "searchindex", "objects"}


def tell(app: Any, lines: list[str]) -> None:
    if lines and not app.tags.has(DRAFT):
        log.info("%s", "\n".join(lines))


def mention_held_back(app: Any, reason_by_name: dict[str, str]) -> None:
    heading = "bookstitch: not published (list a page in the table of contents, or a download in bookstitch_public):"
    lines = site_record.summary(heading, reason_by_name)
    if len(lines) > HELD_BACK_LINES_MAX:
        lines[HELD_BACK_LINES_MAX:] = [f"  and more, which `{advice.command_for(Path(app.srcdir), 'files')}` lists"]
    tell(app, lines)


def withdraw(settings: Settings, site: Path, record: SiteRecord, secret_paths: set[Path]) -> None:
    """Delete the build's files if they may hold one of these files, or a private one. Even the search or a PDF may have it."""
    sources = {Path(os.path.normpath(settings.root / name)) for name in record.reasons_by_source()}
    if not sources or sources & secret_paths or privacy.why_private(settings, sources):
        delete(site, {*record.origins, *record.other_files})
        replace(record, origins={}, other_files=[], layout="").save(settings, site)


def delete(site: Path, names: Iterable[str]) -> None:
    for name in names:
        path = Path(os.path.normpath(site / name))
        if site not in path.parents:
            continue
        if name == jupyterlite.FOLDER and path.is_dir():
            shutil.rmtree(path)
        elif os.path.isfile(path):
            path.unlink()
        with suppress(OSError):  # the first folder that is not empty
            for folder in path.relative_to(site).parents[:-1]:
                (site / folder).rmdir()


class SiteUpdate:
    """One build's changes to its site. Make it when all pages are read, and none is written."""

    def __init__(self, app: Any) -> None:
        self.app = app
        self.build = build_of(app.env)
        self.settings = self.build.settings
        self.site = Path(app.outdir)
        self.is_site = app.builder.name in SITE_BUILDERS
        self.record = SiteRecord.load(self.settings, self.site) or SiteRecord(other_files=self.files_of_unrecorded_site())
        self.layout = self.layout_digest()
        self.old_page_stamps: dict[str, str] = {}  # of the pages that are still in the site
        self.page_stamps: dict[str, str] = {}
        self.stamps_before: dict[str, str] = {}  # of the site's files, before any page is written

    def layout_digest(self) -> str:
        app = self.app
        static_files = {name: fingerprint(self.settings, path) for name, path, *_ in site_plan.static_files(app)}
        html_options = app.builder.build_info.config_hash if self.is_site else ""
        sources = sorted(str(app.env.doc2path(docname)) for docname in app.env.all_docs)
        return digest(app.builder.name, html_options, app.env.bookstitch_epoch, sources, static_files)

    def begin(self, assets: Iterable[Path]) -> None:
        """Delete what has left the site. ``assets`` are bookstitch's own files for `_static`."""
        old_record = self.record
        old_names = {*old_record.origins, *old_record.other_files}
        is_intact = old_record.layout == self.layout and all(os.path.exists(self.site / name) for name in old_names)
        self.old_page_stamps = old_record.page_stamps if is_intact else {}
        self.record = replace(old_record, layout="")
        self.record.save(self.settings, self.site)
        if not self.is_site:
            return

        page_files = site_plan.files_of_pages(self.app)
        origins = page_files | site_plan.files_of_options(self.app)
        for path in assets:
            origins.setdefault(f"_static/{path.name}", [])
        origins |= self.extras()
        delete(self.site, old_record.origins.keys() - origins.keys() if is_intact else old_names - page_files.keys())
        # The record names the files before they are written, so that the next build can delete them if this one is killed.
        self.record.origins = origins
        self.record.other_files = [*(old_record.other_files if is_intact else ()), *site_plan.copies_of_sources(self.app)]
        self.record.save(self.settings, self.site)
        self.stamps_before = self.file_stamps()

    def choose_pages(self) -> list[str]:
        """Return the pages to write, once Sphinx has numbered them. A preview deletes the `extras` that these make outdated."""
        self.page_stamps = incremental.page_stamps(self.app)
        outdated_pages = [docname for docname, stamp in self.page_stamps.items() if self.old_page_stamps.get(docname) != stamp]
        if outdated_pages and self.app.tags.has(PREVIEW):
            delete(self.site, self.extras())
        return outdated_pages

    def extras(self) -> Origins:
        """Return JupyterLite, the zip and the PDFs. A preview makes none, and keeps the old ones only while they are public."""
        extras: Origins = {name: [] for name in self.settings.pdf_names}
        if "jupyterlite" in self.settings.launch:
            extras[jupyterlite.FOLDER] = []
        if "zip" in self.settings.launch:
            extras[notebook_links.ARCHIVE] = []
        if not self.app.tags.has(PREVIEW):
            return extras
        old_extras = {name: origins for name, origins in self.record.origins.items() if name in extras}
        sources = {self.settings.root / origin.source for origins in old_extras.values() for origin in origins}
        return {} if privacy.why_private(self.settings, sources) else old_extras

    def add_extras(self) -> None:
        """Make JupyterLite, the zip and the PDFs, once the pages are written. Raises `BookError`."""
        for name, reasons in publishing.finish(self.app).items():
            for path, reason in reasons:
                self.record.origins[name] += site_plan.origins_of(self.build, [path], reason)

    def finish(self) -> None:
        """Record the finished site, and tell the author what has changed."""
        record = self.record
        if self.is_site:
            stamps = self.file_stamps()
            written_files = {name for name, stamp in stamps.items() if self.stamps_before.get(name) != stamp}
            written_files = set(filter(self.could_be_the_builds, written_files))
            record.origins = {name: origins for name, origins in record.origins.items() if os.path.exists(self.site / name)}
            record.other_files = sorted((written_files | (stamps.keys() & record.other_files)) - record.origins.keys())
            held_links = self.held_links()
            record.held_back = {self.settings.name(path): reason for path, reason in self.build.excluded_pages.items()} | held_links
            listed_pages = {self.settings.name(path): f"although {reason}" for path, reason in self.build.private_by_rule.items()}
            tell(self.app, site_record.changes(self.settings, record))
            mention_held_back(self.app, held_links)
            tell(self.app, site_record.summary("bookstitch: published, because the table of contents names it:", listed_pages))
            record.announced = list(record.reasons_by_source())
        record.layout = self.layout
        record.page_stamps = self.page_stamps
        record.save(self.settings, self.site)

    def held_links(self) -> dict[str, str]:
        """Return the files whose links and pictures have become plain text, each with the reason."""
        name = self.settings.name
        reason_by_name: dict[str, str] = {}
        for docname, page in sorted(self.app.env.bookstitch.items(), reverse=True):
            page_name = name(Path(self.app.env.doc2path(docname)))
            reason_by_name |= {name(path): f"{reason}; plain text in {page_name}" for path, reason in page.held_back.items()}
        published_sources = self.record.reasons_by_source()  # another link may be a `download`
        return {source: reason for source, reason in reason_by_name.items() if source not in published_sources}

    def could_be_the_builds(self, name: str) -> bool:
        """Whether Sphinx or an extension names its files so. Any other file may be one that the author has added meanwhile."""
        folder, slash, _ = name.partition("/")
        stem = name.removesuffix("/index.html") if name.endswith("/index.html") else name.rpartition(".")[0]
        is_of_page = stem in self.app.env.all_docs or stem in self.app.config.html_additional_pages
        return is_of_page or stem in SPHINX_STEMS or bool(slash and folder.startswith("_"))

    def file_stamps(self) -> dict[str, str]:
        """Return a stamp of each file in the site, without caches, the author's `.git`, and the folders that are recorded whole."""
        stamps = {}
        skipped_folders = {Path(self.app.doctreedir), self.settings.root, *(self.site / name for name in self.record.origins)}
        for folder, subfolders, file_names in os.walk(self.site):
            subfolders[:] = [name for name in subfolders if not name.startswith(".") and Path(folder, name) not in skipped_folders]
            for path in (Path(folder, name) for name in file_names):
                stamps[path.relative_to(self.site).as_posix()] = file_stamp(path)
        return stamps

    def files_of_unrecorded_site(self) -> list[str]:
        """Return what a build without a record has left: the pages that its search or its sources name, and their files."""
        search_index = self.site / "searchindex.js"
        if not self.is_site or not search_index.is_file():
            return []
        sources = [path.relative_to(self.site).as_posix() for path in self.site.glob("_sources/**/*.*")]
        docnames = {name.removeprefix("_sources/").removesuffix(".txt").rpartition(".")[0] for name in sources}
        with suppress(ValueError, KeyError):
            docnames.update(json.loads(search_index.read_text("utf8").partition("(")[2].rpartition(")")[0])["docnames"])
        names = [*sources, *store.read(Path(self.app.doctreedir, f"bookstitch-extras-{self.site.name}.json"))]
        names += [path.relative_to(self.site).as_posix() for path in self.site.glob(f"_downloads/{'[0-9a-f]' * 32}/*")]
        for page in filter(Path.is_file, map(Path, map(self.app.builder.get_outfilename, docnames))):
            names.append(page.relative_to(self.site).as_posix())
            names += map(unquote, re.findall(r'_images/[^"/]+', page.read_text("utf8", "replace")))
        return names
