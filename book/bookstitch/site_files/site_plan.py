"""Lists the files that a build is about to put into the site, each with the author's files that it holds."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

from sphinx.util.matching import get_matching_files

from bookstitch.browser import bundle
from bookstitch.site_files.site_record import IN_LIVE, IN_SOURCES, PAGE, Origin, Origins
from bookstitch.stitching.build_state import Build, build_of


def origins_of(build: Build, paths: Iterable[Path], reason: str) -> list[Origin]:
    return [Origin(build.settings.name(path), reason) for path in paths if not build.is_generated(path)]


def files_of_pages(app: Any) -> Origins:
    """Return the pages, their pictures and their downloads."""
    env = app.env
    build = build_of(env)
    settings = build.settings
    origins: Origins = {}
    page_names = {docname: settings.name(Path(env.doc2path(docname))) for docname in env.all_docs}
    for folder, copies, role in (("_images", env.images, "a picture in"), ("_downloads", env.dlfiles, "a file for")):
        for source_name, (docnames, copy_name) in copies.items():
            path = Path(os.path.normpath(settings.root / source_name))
            copy_origins = origins.setdefault(Path(folder, copy_name).as_posix(), [])
            for docname in sorted(docnames):
                sources = set(env.bookstitch[docname].originals.get(path, [path])) - {settings.root / page_names[docname]}
                copy_origins += origins_of(build, sorted(sources), f"{role} {page_names[docname]}")
    copied_sources = {origin.source for copy_origins in origins.values() for origin in copy_origins}
    for docname, page_name in page_names.items():
        page = env.bookstitch[docname]
        page_path = settings.root / page_name
        notebooks = {build.results[key].demo.path for key in page.stamps if key in build.results}
        included_files = {path for path in page.file_stamps if settings.name(path) not in copied_sources and os.path.isfile(path)}
        parts = origins_of(build, sorted((notebooks | included_files) - {page_path}), f"used in {page_name}")
        html_name = Path(app.builder.get_outfilename(docname)).relative_to(app.outdir).as_posix()
        origins[html_name] = [Origin(page_name, PAGE), *parts]
        if (env.nb_metadata.get(docname, {}).get("exec_data") or {}).get("succeeded") is False:
            origins[f"reports/{docname}.err.log"] = []  # MyST-NB has written the traceback there
    return origins


def copies_of_sources(app: Any) -> list[str]:
    """Return the names under which Sphinx and the book theme may copy the pages' sources."""
    names = []
    for docname in app.env.all_docs:
        source_name = docname + Path(app.env.doc2path(docname)).suffix
        names += [source_name, source_name + app.config.html_sourcelink_suffix, f"{docname}.ipynb"]
    return [f"_sources/{name}" for name in names]


def static_files(app: Any) -> Iterator[tuple[str, Path, str, Path]]:
    """Yield each file that an option copies: its name in the site, its path, that option, and the path that the option has."""
    config = app.config
    mathjax_folder = build_of(app.env).mathjax_folder
    routes: tuple[tuple[str, list[str], str, list[str]], ...] = (
        ("html_static_path", config.html_static_path, "_static/", [*config.exclude_patterns, ".*", "**/.*"]),
        ("html_extra_path", config.html_extra_path, "", config.exclude_patterns),
        ("html_logo", [config.html_logo], "_static/", []),
        ("html_favicon", [config.html_favicon], "_static/", []),
        ("bookstitch_local_mathjax", [str(mathjax_folder or "")], "_static/", []),
    )
    for option, entries, site_folder, excluded_patterns in routes:
        for entry in filter(None, entries):
            top = Path(os.path.normpath(Path(app.confdir, entry)))
            if os.path.isfile(top):
                yield site_folder + top.name, top, option, top
            elif os.path.isdir(top):
                for name in get_matching_files(top, exclude_patterns=excluded_patterns):
                    yield site_folder + name, top / name, option, top


def files_of_options(app: Any) -> Origins:
    """Return the static files, among them the code for the reader's browser."""
    build = build_of(app.env)
    origins = {name: origins_of(build, [path], f"in {option}") for name, path, option, _ in static_files(app)}
    if build.bundle_folder:
        origins["_static/live/code.zip.bin"] = [
            *origins_of(build, bundle.live_modules(build.settings), IN_LIVE),
            *origins_of(build, bundle.library_roots(build.settings), IN_SOURCES),
        ]
    return origins
