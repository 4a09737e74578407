"""Live figures: executed while the book is built, and again in the browser of a reader who presses the button.

    ```{live} shops.TwoShops
    :name: two-shops
    :do: 1450k
    :at: 7900
    :title: Kill it, whenever you like
    :run: Kill it yourself
    :alt: Two time lines of one order, with a kill between them.
    Two shops run the same order on one machine.
    ```

takes the class `TwoShops` of `shops.py` in the folder `bookstitch_live` (see `stage`), does `k` after 1.45 s, lets time pass until
7.9 s, and puts the picture into the page. So the page tells its story without scripts, and in print. The button loads Python into
the page (see `bundle`); nothing is loaded until it is pressed. With `:paused:`, time then waits for the reader.
An action ends a pause, unless it belongs to a part of the picture (`data-do`) and has no button that looks like "danger".

    Compare {play}`killed while they wait <two-shops?do=2600k&at=4000>`.

is a link that shows another moment of a figure on the same page.

A figure that raises, whose picture is not well-formed, or that has no `alt` stops the build. So does a link to an
impossible moment, or to a figure that is not on the page.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any, ClassVar
from urllib.parse import parse_qsl

from docutils import nodes
from docutils.parsers.rst import directives
from sphinx.application import Sphinx
from sphinx.util.docutils import ReferenceRole

from bookstitch.browser import bundle
from bookstitch.config.settings import Settings
from bookstitch.directives import programs
from bookstitch.directives.drawn import FromCode
from bookstitch.markup import Markup, tag
from bookstitch.privacy.leaks import find_leak
from bookstitch.rendering.directive_cache import cached_call, depend_on
from bookstitch.sphinx_engine.language import add_catalog_to_page
from bookstitch.stage import parse_trail
from bookstitch.stitching.build_state import Watched, build_of, page_of


class Running(FromCode):
    """The base of `live` and `exercise`, whose code in `bookstitch_live` is run first by the build and then by the reader."""

    has_content = True
    required_options: ClassVar[tuple[str, ...]]

    def check_and_watch(self) -> tuple[Settings, Path]:
        """Check the options, then note the folder and return it."""
        settings = build_of(self.env).settings
        if settings.live is None:
            raise ValueError("set bookstitch_live to the folder of live figures and exercises")
        depend_on(self.env, Watched(settings.live))
        if missing_options := [name for name in self.required_options if not self.options.get(name, "").strip()]:
            raise ValueError("needs " + ", ".join(f":{name}:" for name in missing_options))
        return settings, settings.live

    def dry_run_nodes(self) -> list[nodes.Node]:
        self.check_and_watch()
        self.claim_name(page_of(self.env).figures)
        return super().dry_run_nodes()

    def claim_name(self, claimed_names: list[str]) -> str:
        """Return its name in the page, and add that name to ``claimed_names``."""
        name = nodes.make_id(self.options["name"])
        page = page_of(self.env)
        document_ids = self.state.document.ids
        if name in (*page.figures, *page.exercises):
            raise ValueError(f"this page already has a figure named {name}")
        if name in document_ids:
            raise ValueError(f"a heading on this page already has the name {name}")
        document_ids[name] = self.state.document  # for the headings that follow
        claimed_names.append(name)
        return name

    def describe_download_size(self) -> str:
        """Say how much the first press of a button loads."""
        bundle_folder = build_of(self.env).bundle_folder
        return bundle.describe_download_size(bundle_folder) if bundle_folder else ""

    def content_node(self) -> nodes.Node:
        """Return the directive's content, parsed."""
        container = nodes.container(classes=["live-words"])
        self.state.nested_parse(self.content, self.content_offset, container)
        return container


class Live(Running):
    """The `live` directive."""

    required_options = ("name", "title", "run", "alt")
    option_spec: ClassVar[dict[str, Any] | None] = {
        **dict.fromkeys((*required_options, "do"), directives.unchanged_required),
        **dict.fromkeys(("seed", "at"), directives.nonnegative_int),
        "paused": directives.flag,
    }

    def make_nodes(self) -> list[nodes.Node]:
        settings, folder = self.check_and_watch()
        element_id = self.claim_name(page_of(self.env).figures)
        seed = self.options.get("seed", 1)
        trail = self.options.get("do", "")
        until_ms = self.options.get("at", 0)
        view = cached_call(
            self, "live-figure", f"{programs.__name__}.played", self.arguments[0], seed, trail, until_ms, folder=folder
        )
        if leak := find_leak(view["html"] + view["said"], settings.root, settings.leaks):
            raise ValueError(f"it shows {leak}")
        script_data = {
            "figure": self.arguments[0],
            "seed": seed,
            "size": self.describe_download_size(),
            "paused": "" if "paused" in self.options else None,
        }
        return [self.figure(element_id, view, script_data)]

    def figure(self, element_id: str, view: dict[str, Any], script_data: dict[str, object]) -> nodes.Node:
        """Return the part of the page that is there before the button is pressed."""
        data_attributes = {f"data_{key}": value for key, value in {**script_data, "run": self.options["run"]}.items()}
        picture = tag(
            "div", Markup(view["html"]), class_="live-picture", role="img", aria_label=self.options["alt"], **data_attributes
        )
        caption = tag("div", tag("p", view["said"], class_="live-said"), class_="live-foot")
        figure = nodes.container(classes=["live"], ids=[element_id])
        figure += nodes.raw("", tag("p", self.options["title"], class_="live-title"), format="html")
        figure += self.content_node()
        figure += nodes.raw("", picture + caption, format="html")
        figure += nodes.raw("", f"{self.options['title']}\n{self.options['alt']}\n{view['said']}\n", format="text")
        return figure


class Play(ReferenceRole):
    """The `play` role: a link to a moment of a figure on the same page."""

    def run(self) -> tuple[list[nodes.Node], list[nodes.system_message]]:
        figure_name, _, query = self.target.partition("?")
        page_file, line_number = self.get_source_info()
        location = f"{Path(page_file).relative_to(self.env.srcdir).as_posix()}:{line_number}"
        page = page_of(self.env)
        page.plays.append((location, figure_name))  # `book_problems` checks that the page has this figure
        try:
            parameters = dict(parse_qsl(query, strict_parsing=True))
            if parameters.keys() - {"seed", "do", "at"}:
                raise ValueError(f"{query!r} is not like 'do=4500k&at=6000'")
            parse_trail(parameters.get("do", ""), int(parameters.get("at", 0)))
        except ValueError as error:
            page.problems.append(f"{location}: play: {error}")
        if build_of(self.env).bundle_folder is None:  # a link would lead to the picture of another moment
            return [nodes.Text(self.title)], []
        link = tag("a", self.title, href=f"#{figure_name}", data_play=query)
        return [nodes.raw("", link, format="html"), nodes.raw("", self.title, format="text")], []


def on_page(app: Sphinx, docname: str, _template: str, _context: dict[str, Any], _doctree: Any) -> None:
    """Add a style sheet and scripts to each page that has a live figure, an exercise or an editable cell."""
    page = app.env.bookstitch.get(docname)  # type: ignore[attr-defined]
    runs_python = page and (page.figures or page.exercises or page.editable_cells)
    if not runs_python:
        return
    if bundle_folder := build_of(app.env).bundle_folder:
        add_catalog_to_page(app)
        app.add_css_file("live/live.css")
        app.add_js_file("live/live.js", loading_method="defer")
        if page.editable_cells:
            data_attributes: dict[str, Any] = {
                "data-size": bundle.describe_download_size(bundle_folder),
                "data-mathjax": mathjax_settings(app),
            }
            app.add_js_file("live/editable.js", loading_method="defer", **data_attributes)


def mathjax_settings(app: Sphinx) -> str:
    """Return, as JSON, what a script needs to load MathJax as Sphinx would. It is empty if the book typesets formulas otherwise."""
    if getattr(app.builder, "math_renderer_name", None) != "mathjax":
        return ""
    config = getattr(app.config, "mathjax4_config", None) or app.config.mathjax3_config or {}
    return json.dumps({"path": app.config.mathjax_path, "config": config})
