"""The state of a build: `Build` lasts for one run of Sphinx, and each `Page` is saved with Sphinx's environment.

A directive or a transform cannot stop a build cleanly, so it notes its problems on its page. `extension` raises them all.
Read next: `stitch`.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from weakref import WeakKeyDictionary

from bookstitch.running import Result
from bookstitch.settings import Settings

DRY = "bookstitch_dry"  # the tag of a Sphinx that reads pages, but executes and downloads nothing


@dataclass
class Build:
    """One run of Sphinx."""

    settings: Settings
    dry: bool
    written: set[str]  # the Sphinx options that the author has set
    parcel: Path | None = None  # what the button of a live figure loads
    results: dict[int, Result] = field(default_factory=dict)


@dataclass
class Page:
    """What one page shows, what is wrong with it, and what may make it stale."""

    markers: list[tuple[int, str]] = field(default_factory=list)  # number and file:line of each whole notebook
    stamps: dict[int, str] = field(default_factory=dict)  # `Result.stamp` of each demo that it shows, whole or in part
    own_pages: dict[int, str | None] = field(default_factory=dict)  # where the `gallery` had the demo of each marker
    meant: set[int] = field(default_factory=set)  # numbers in faulty markers, whose notebooks are not reported as unused too
    problems: list[str] = field(default_factory=list)
    editions: list[tuple[tuple[str, ...], str]] = field(default_factory=list)  # packages, and the text shown for them
    figures: list[str] = field(default_factory=list)  # names of live figures
    exercises: list[str] = field(default_factory=list)  # and of exercises
    plays: list[tuple[str, str]] = field(default_factory=list)  # file:line, and the live figure that a link there plays


BUILDS: WeakKeyDictionary[Any, Build] = WeakKeyDictionary()  # by environment; an attribute would be saved along with it


def build_of(env: Any) -> Build:
    """Return the build that an environment belongs to."""
    return BUILDS[env]


def page_of(env: Any) -> Page:
    """Return the notes about the page that Sphinx is reading."""
    page: Page = env.bookstitch.setdefault(env.docname, Page())
    return page
