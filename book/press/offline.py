"""Builds this book although npm's registry cannot be reached: with the system's fonts, and with pictures in place of live figures.

The demos need nothing from npm. A build that may be published stops instead, as every other book does.
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

from bookstitch.browser import bundle, downloads
from bookstitch.stitching.build_state import DRY, NO_BUNDLE
from sphinx.application import Sphinx
from sphinx.config import Config
from sphinx.util import logging

log = logging.getLogger(__name__)
SIGNS_OF_PUBLISHING = ("CI", "BOOK_EXTRAS", "BOOK_URL")  # environment variables
GIVE_UP_SOON = ["--fetch-retries=1", "--fetch-retry-mintimeout=1000", "--fetch-timeout=15000"]  # milliseconds of silence
WHAT_IS_MISSING = "This copy was built without npm's registry: live figures are only pictures, and exercises don't run."
BANNER = f"{WHAT_IS_MISSING} To get them, connect to the network and build again."


def fetch_or_do_without(app: Sphinx, config: Config) -> None:
    """Fetch npm's packages before bookstitch does, which would stop at a failure. Raises `BookError` for a wrong checksum."""
    must_be_whole = any(map(os.environ.get, SIGNS_OF_PUBLISHING))
    if must_be_whole or app.tags.has(DRY):
        return
    try:
        for folder in filter(None, (config.bookstitch_web, config.bookstitch_live)):
            downloads.fetch(Path(app.srcdir, folder), download=download_impatiently)
    except downloads.NpmError as error:
        log.info("%s\nThe build goes on without these files.", str(error).removesuffix(downloads.NPM_REMEDY).strip())
        do_without(app, config)


def download_impatiently(manifest_folder: Path, work_folder: Path, lock_entries: dict[str, Any], packages: list[str]) -> list[Path]:
    log.info("fetching the packages of %s/package.json from npm", manifest_folder.name)
    return downloads.download_archives(manifest_folder, work_folder, lock_entries, packages, GIVE_UP_SOON)


def do_without(app: Sphinx, config: Config) -> None:
    app.tags.add(NO_BUNDLE)
    config.bookstitch_web = ""  # a later build with npm sees that this has changed, and reads every page again
    config.html_theme_options = {**config.html_theme_options, "announcement": BANNER}
    config.html_static_path = [*config.html_static_path, str(bundle.STATIC / "live.css")]  # it lays out the pictures too
    app.add_css_file("live.css")
    app.connect("build-finished", say_what_is_missing, priority=999)  # after bookstitch's report


def say_what_is_missing(_app: Sphinx, exception: Exception | None) -> None:
    if exception is None:
        log.info("\n%s\n%s\n", WHAT_IS_MISSING, downloads.NPM_REMEDY)
