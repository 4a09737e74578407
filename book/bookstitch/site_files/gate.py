"""Stops a build, before it writes the site, if a page or an option would publish a private file or a solution.

A link or a picture can become plain text (`linked_files`), and a download can lose its solutions (`public_copies`). An included or
static file can do neither, so the author has to decide. She hears of every such file at once, with the line that allows them.
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple

from docutils import nodes
from sphinx import addnodes

from bookstitch import git, privacy
from bookstitch.adoption import toc_file
from bookstitch.browser import bundle
from bookstitch.caching.file_groups import PICTURE_SUFFIXES
from bookstitch.config.settings import Settings
from bookstitch.notebooks.discovery import is_numbered_notebook
from bookstitch.privacy import public
from bookstitch.problems import BookError
from bookstitch.rendering.links import SITE_BUILDERS, is_page
from bookstitch.site_files import linked_files, private_pages, site_plan
from bookstitch.site_files.site_update import SiteUpdate, withdraw
from bookstitch.stitching.build_state import Build, build_of, page_of
from bookstitch.writes import record

# The routes into the site. Each completes the sentence "It is ... in lesson.md", or "... in html_static_path".
INCLUDED = "included"  # the page shows its text
DOWNLOADED = "a download"
USED = "used"  # the page shows what a tool makes of it, as of a demo, a bibliography or a module for autodoc
COPIED = "copied"
PACKED = "code for readers"

SOLVED = "it has a solution"
# Git usually ignores these because a tool writes them, and not because they are secret.
GENERATED_SUFFIXES = {*PICTURE_SUFFIXES, ".css", ".js", ".mjs", ".map", ".woff", ".woff2", ".ttf", ".html", ".md", ".rst"} - {
    ".pdf"
}
HARMLESS_NAMES = {
    ".nojekyll",
    ".well-known",
    ".htaccess",
    ".buildinfo",
    ".gitignore",
    ".gitkeep",
    ".DS_Store",
    "Thumbs.db",
    "desktop.ini",
}
MODULE_SUFFIXES = (".py", ".pyi", ".so", ".pyd")
OLD_FILE_OF_DIFF = re.compile(r"--- ((?:/|\w:\\).+)")
LOADED_CODE = re.compile(r"""^:?load: *["']?([^"'\r\n]*[^"'\s])""", re.MULTILINE)  # an option of MyST-NB's `code-cell`


class Use(NamedTuple):
    """One way in which a file would reach the site."""

    path: Path
    route: str
    where: str  # a page or an option
    entry: Path  # the file or folder that is named there


def on_read(app: Any, doctree: nodes.document) -> None:
    """Note the files that a page has read or offers, before its links and pictures join them among its dependencies."""
    env = app.env
    build = build_of(env)
    page = page_of(env)
    # Docutils records what `include`, `raw`, `csv-table` and autodoc read, and Sphinx notes the other dependencies.
    read_paths = {absolute(name) for name in doctree.settings.record_dependencies.list}
    noted_paths = {absolute(build.settings.root / name) for name in env.dependencies.get(env.docname, ())}
    included_paths = {path for path in read_paths if path.suffix not in MODULE_SUFFIXES}
    if read_paths != included_paths:
        shown_paths = {absolute(name) for name in {node.source for node in doctree.findall()} if name}
        if "sphinx.ext.viewcode" in app.extensions:
            shown_paths |= {path for path in read_paths if path.suffix == ".py"}
        included_paths |= read_paths & shown_paths
    quotes = list(quotes_in(doctree))
    page.solved_files = {path for path in included_paths if shows_solution(build.settings, path)}
    page.solved_files |= {path for path, text in quotes if shows_solution(build.settings, path, text)}
    routes = dict.fromkeys(read_paths | noted_paths, USED)
    routes |= dict.fromkeys({*included_paths, *(path for path, _ in quotes), *loaded_files(env)}, INCLUDED)
    page.routes = set(routes.items())
    for link in doctree.findall(addnodes.download_reference):
        if link.get("reftype") != "myst":
            page.routes.update((path, DOWNLOADED) for path in linked_files.files_of(env, link))
    for path in routes.keys() - noted_paths:
        env.note_dependency(str(path))


def absolute(name: str | Path) -> Path:
    """Return an absolute path that keeps its symbolic links, whose names count for `privacy`."""
    return Path(os.path.normpath(Path(name).absolute()))


def quotes_in(doctree: nodes.document) -> Iterator[tuple[Path, str]]:
    """Yield each file that a listing quotes, with the quotation. A diff quotes a second file, which only its first line names."""
    for listing in doctree.findall(nodes.literal_block):
        if os.path.isfile(listing.get("source", "")):
            text = listing.astext()
            yield absolute(listing["source"]), text
            if listing.get("language") == "udiff" and (old_file := OLD_FILE_OF_DIFF.match(text)):
                yield absolute(old_file[1]), text


def loaded_files(env: Any) -> set[Path]:
    """Return the files whose code the cells of a page, or of its demos, load."""
    results = build_of(env).results
    notebooks = [Path(env.doc2path(env.docname)), *(results[key].demo.path for key in page_of(env).stamps)]
    names = {path.parent / name for path in notebooks for name in LOADED_CODE.findall(path.read_text("utf8", "replace"))}
    return {absolute(name) for name in names if os.path.isfile(name)}


def shows_solution(settings: Settings, path: Path, quote: str | None = None) -> bool:
    """Whether including a file shows a secret. A listing may quote the lines of a script that students get."""
    demo = public.read_assignment(settings, path)
    if not demo or not (demo.read_error or public.has_secrets(settings, demo)):
        return False
    if quote is None or demo.read_error or not public.is_script(path):
        return True
    secret_lines = bare_lines(path.read_text("utf-8-sig")) - bare_lines(public.public_copy(settings, demo).read_text("utf8"))
    return not secret_lines.isdisjoint(bare_lines(quote))


def bare_lines(text: str) -> set[str]:
    """Return the lines of a text, without their spaces and the signs of a diff."""
    return {"".join(line.split()).lstrip("+-") for line in text.splitlines()} - {""}


def guard(app: Any) -> None:
    """Raise `BookError` if the site would have a secret, and delete an earlier site that may have one. All pages are read."""
    build = build_of(app.env)
    settings = build.settings
    if any(page.programs for page in app.env.bookstitch.values()):
        refuse_in_site(app, Path(app.doctreedir))
    reason_by_use = private_uses(app) | solved_uses(app.env)
    if not reason_by_use:
        return
    if not build.dry:
        withdraw(settings, Path(app.outdir), SiteUpdate(app).record, {use.path for use in reason_by_use})
    problems = [
        f"{settings.name(use.path)}: is {use.route} in {use.where}, but {reason}" for use, reason in sorted(reason_by_use.items())
    ]
    # With its slash, an entry names one file only, and outranks the same name in `bookstitch_private`.
    entries = json.dumps([*settings.public, *sorted({f"/{settings.name(use.path)}" for use in reason_by_use})], ensure_ascii=False)
    line = f"bookstitch_public = {entries}" if "__file__" in app.config._raw_config else f"bookstitch_public: {entries}"
    if any(use.route == PACKED for use in reason_by_use):
        problems[-1] += "\n  If readers' code does without a module, list it in bookstitch_private."
    problems[-1] += f"\n  Take each such file out, or publish them with this line: {line}"
    raise BookError(problems)


def refuse_in_site(app: Any, folder: Path) -> None:
    """Raise `BookError` if a folder in which the build keeps the teacher's code is inside the site."""
    build = build_of(app.env)
    is_in_site = app.builder.name in SITE_BUILDERS and folder.is_relative_to(app.outdir)
    if is_in_site and any(public.has_secrets(build.settings, result.demo) for result in build.results.values()):
        remedy = "build with `sphinx-build -M html . _build`, and publish _build/html"
        raise BookError([f"{build.settings.name(folder)}: would have your solutions, and is inside the site; {remedy}"])


def solved_uses(env: Any) -> dict[Use, str]:
    """Return the includes that show a solution. Only the file's own entry in `bookstitch_public` allows that, not its folder's."""
    settings = build_of(env).settings
    allowed_names = {entry.removeprefix("/") for entry in settings.public}
    return {
        Use(path, INCLUDED, settings.name(Path(env.doc2path(docname))), path): SOLVED
        for docname, page in env.bookstitch.items()
        for path in page.solved_files
        if settings.name(path) not in allowed_names
    }


def all_uses(app: Any) -> Iterator[Use]:
    env = app.env
    build = build_of(env)
    settings = build.settings
    for docname, page in env.bookstitch.items():
        page_name = settings.name(Path(env.doc2path(docname)))
        yield from (Use(path, route, page_name, path) for path, route in page.routes)
    if app.builder.format == "html":
        yield from (Use(path, COPIED, option, entry) for _, path, option, entry in site_plan.static_files(app))
    has_bundle = settings.live or any(page.editable_cells for page in env.bookstitch.values())
    if has_bundle or {"zip", "jupyterlite"}.intersection(settings.launch):
        for option, paths in (("bookstitch_live", bundle.live_modules), ("bookstitch_sources", bundle.library_roots)):
            yield from (Use(path, PACKED, option, path) for path in paths(settings) if path.suffix == ".py")


def private_uses(app: Any) -> dict[Use, str]:
    """Return the uses that would publish a private file, each with the reason why it is private."""
    build = build_of(app.env)
    uses = set(all_uses(app))
    generated_entries = set(filter(build.is_generated, {use.entry for use in uses if use.route != PACKED}))
    uses = {use for use in uses if use.entry not in generated_entries}
    paths = {path for use in uses for path in (use.path, use.entry)}
    reason_by_path = privacy.why_private(without_never_listed(build, paths), paths)
    reason_by_use = {use: reason_by_path[use.path] for use in uses if use.path in reason_by_path}
    return {
        use: reason for use, reason in reason_by_use.items() if not is_meant(app.env, use, reason, reason_by_path.get(use.entry))
    }


def without_never_listed(build: Build, paths: set[Path]) -> Settings:
    """Return settings in which a file is unlisted only if it was taken out of the book. A snippet to include was never in it."""
    settings = build.settings
    if paths.isdisjoint(settings.withheld):
        return settings
    withdrawn_files = private_pages.in_all_formats(settings, toc_file.withdrawn_pages(settings.root), set())
    withdrawn_files |= {path for path in paths if path.parent == settings.notebooks and is_numbered_notebook(path)}
    withheld = {path: reason for path, reason in settings.withheld.items() if reason != privacy.UNLISTED or path in withdrawn_files}
    return replace(settings, withheld=withheld)


def is_meant(env: Any, use: Use, reason: str, entry_reason: str | None) -> bool:
    """Whether the reason why a file is private says nothing against this use. ``entry_reason`` is that of `Use.entry`."""
    settings = build_of(env).settings
    path = use.path
    steps = settings.name(path).split("/")
    if reason != privacy.CHOSEN and use.route != USED and privacy.has_secret_code(settings, path):
        return False
    if reason == privacy.HIDDEN_CODE or is_page(env, path):
        return True
    if reason == privacy.CHOSEN:
        return use.route == DOWNLOADED  # `linked_files` has made plain text of the link
    if reason == privacy.UNLISTED:  # `init` leaves out names that begin with _, which snippets and static folders have
        return use.route != DOWNLOADED and any(step.startswith("_") for step in steps)
    if reason in (privacy.ANSWER, privacy.GRADING):
        return False
    if use.route == COPIED:
        is_harmless = not HARMLESS_NAMES.isdisjoint(steps) or (reason == privacy.IGNORED and is_made_by_tool(env, path))
        is_harmless |= reason == privacy.HIDDEN and path.suffix in (".css~", ".js~")
        return is_harmless or reason == entry_reason  # an option may name `../shared`, or a folder that a tool fills
    if reason == privacy.HIDDEN:
        return use.route == USED or not git.ignored([path], settings.root) or path.suffix in GENERATED_SUFFIXES
    return reason == privacy.OUTSIDE or use.route in (DOWNLOADED, USED) or (use.route == INCLUDED and is_made_by_tool(env, path))


def is_made_by_tool(env: Any, path: Path) -> bool:
    if path.suffix.lower() in GENERATED_SUFFIXES or path in linked_files.files_written_by_cells(env):
        return True
    build = build_of(env)
    return any(path in record.files_written(build.settings, result) for result in build.results.values() if result.demo.saved)
