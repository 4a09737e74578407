"""Builds this book although npm's registry cannot be reached: with the system's fonts, and with pictures in place of live figures.

The demos need nothing from npm. A build that may be published stops instead, as every other book does.
"""

from __future__ import annotations

import os
from functools import partial
from pathlib import Path
from typing import Any

from bookstitch.browser import bundle, downloads
from bookstitch.problems import BookError
from bookstitch.stitching.build_state import DRY, NO_BUNDLE
from sphinx.application import Sphinx
from sphinx.config import Config
from sphinx.util import logging

log = logging.getLogger(__name__)
SIGNS_OF_PUBLISHING = ("CI", "BOOK_EXTRAS", "BOOK_URL")  # environment variables
GIVE_UP_SOON = ["--fetch-retries=1", "--fetch-retry-mintimeout=1000", "--fetch-timeout=15000"]  # milliseconds of silence
STYLE_SHEETS = [bundle.STATIC / "live.css", Path(__file__).with_suffix(".css")]  # the first lays out the pictures too
WHAT_IS_MISSING = "This copy was built without npm's registry, so its live figures, exercises and editable cells don't run."


def fetch_or_do_without(app: Sphinx, config: Config) -> None:
    """Fetch npm's packages before bookstitch does, which would stop at any failure. Raises `BookError` if the build must stop."""
    if app.tags.has(DRY):
        return
    signs = [name for name in SIGNS_OF_PUBLISHING if os.environ.get(name)]
    if config.html_baseurl:
        signs.append("html_baseurl")
    npm_options = [] if signs else GIVE_UP_SOON
    try:
        for content, folder in (("fonts and scripts", config.bookstitch_web), ("Python for the browser", config.bookstitch_live)):
            if folder:
                downloads.fetch(Path(app.srcdir, folder), download=partial(announce_and_download, content, npm_options=npm_options))
    except downloads.NpmError as error:
        if signs:
            raise BookError([f"{error}\nThe build stops because {signs[0]} is set: a published book must be whole."]) from error
        cause = str(error).removesuffix(downloads.NPM_REMEDY).strip()  # the build ends with the remedy
        log.info("%s\nThe build goes on without these files.", cause)
        do_without(app, config)


def announce_and_download(content: str, *arguments: Any, **options: Any) -> list[Path]:
    log.info("fetching %s from npm; a slow network gets %d minutes", content, downloads.FETCH_TIMEOUT_S // 60)
    return downloads.download_archives(*arguments, **options)


def do_without(app: Sphinx, config: Config) -> None:
    app.tags.add(NO_BUNDLE)
    config.bookstitch_web = ""  # a later build with npm sees that this has changed, and reads every page again
    config.html_css_files = [name for name in config.html_css_files if name != "fonts.css"]
    config.html_static_path = [*config.html_static_path, *map(str, STYLE_SHEETS)]
    for path in STYLE_SHEETS:
        app.add_css_file(path.name)
    app.connect("html-page-context", add_banner)
    app.connect("build-finished", say_what_is_missing, priority=999)  # after bookstitch's report


def add_banner(_app: Sphinx, _page: str, _template: str, context: dict[str, Any], _doctree: object) -> None:
    colophon = context["pathto"]("book/chapters/colophon").removesuffix("#")  # on that page itself, Sphinx gives "#"
    context["theme_announcement"] = f'{WHAT_IS_MISSING} <a href="{colophon}#without-npm">Build it again with npm.</a>'


def say_what_is_missing(_app: Sphinx, exception: Exception | None) -> None:
    if exception is None:
        log.info("\n%s\n%s\n", WHAT_IS_MISSING, downloads.NPM_REMEDY)
