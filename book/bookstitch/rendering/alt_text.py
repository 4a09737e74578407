"""Finds the words that a screen reader says for a plot. Sphinx would use the name of the picture's file, which is a hash."""

from __future__ import annotations

import re

from docutils import nodes
from myst_nb.core.render import MimeData
from sphinx.application import Sphinx
from sphinx.util.nodes import clean_astext

from bookstitch.kernels.kernel_plots import DESCRIPTION
from bookstitch.markup import Markup, tag
from bookstitch.messages import translate
from bookstitch.notebooks.cell_options import OPTIONS
from bookstitch.rendering.textbook.subfigures import subcaptions_of

TAKES_CAPTION = "bookstitch_takes_caption"  # on an image: whether the author has given it no alt text
TEX_MARKUP = re.compile(r"\\(?:left|right|text|math[a-z]+|operatorname)(?![a-z])|\\[,;:!]|[\\{}]")


def describe(image: nodes.Element, picture: MimeData) -> None:
    """Give an image the author's alt text, or else Matplotlib's titles, which a caption may replace later."""
    cell_text = picture.cell_metadata.get(OPTIONS, {}).get("fig-alt")
    authors_text = cell_text or picture.output_metadata.get(picture.mime_type, {}).get("alt")
    image[TAKES_CAPTION] = "alt" not in image and not authors_text
    image.setdefault("alt", str(authors_text or picture.output_metadata.get(DESCRIPTION) or translate("Plot")))


def described_html(html: str, output: MimeData) -> str:
    """Return an HTML output, such as a chart, with its cell's `fig-alt`. The role `img` would hide the chart's buttons."""
    text = output.cell_metadata.get(OPTIONS, {}).get("fig-alt")
    return tag("div", Markup(html), role="figure", aria_label=text) if text else html


def on_resolved(_app: Sphinx, doctree: nodes.document, _docname: str) -> None:
    """Let captions describe their plots. Only now does a reference in a caption have its words, such as "Table 2"."""
    for caption in doctree.findall(nodes.caption):
        for image in caption.parent.findall(nodes.image):
            if image.get(TAKES_CAPTION):
                image["alt"] = " ".join(map(spoken_text, [caption, *subcaptions_of(image)])).strip() or image["alt"]


def spoken_text(caption: nodes.Element) -> str:
    caption = caption.deepcopy()
    for formula in caption.findall(nodes.math):
        formula[:] = [nodes.Text(TEX_MARKUP.sub(" ", formula.astext()).strip())]
    return " ".join(clean_astext(caption).split())
