"""Registers the book's message catalogue with Sphinx, makes `messages` use it, and brings its words into the pages."""

from __future__ import annotations

import json
import tempfile
from pathlib import Path
from typing import Any

from babel.messages.catalog import Catalog
from babel.messages.mofile import write_mo
from docutils import nodes
from sphinx import locale
from sphinx.application import Sphinx
from sphinx.config import Config
from sphinx.transforms import SphinxTransform

from bookstitch import catalogs, messages
from bookstitch.caching.fingerprints import digest
from bookstitch.catalogs import DOMAIN
from bookstitch.formulas import TYPESET
from bookstitch.markup import escaped
from bookstitch.messages import translate
from bookstitch.stitching.translated_outputs import ELEMENT, translated_html


class AdaptOutputs(SphinxTransform):
    """Give the book's words to the quizzes and stepped figures of a page that MyST-NB reads, and MathJax to their formulas."""

    default_priority = -1  # before `StitchDemos`, whose outputs have both already

    def apply(self, **_: Any) -> None:
        for raw_node in list(self.document.findall(nodes.raw)):
            html = raw_node.astext()
            if raw_node.get("format") != "html" or not ELEMENT.search(html):
                continue
            raw_node[:] = [nodes.Text(translated_html(html))]
            if TYPESET in html and not self.document.next_node(nodes.math):  # only a page with a formula loads MathJax
                raw_node.parent.append(nodes.math("", ""))


def setup(app: Sphinx) -> None:
    app.add_transform(AdaptOutputs)
    app.connect("html-page-context", translate_folds)
    locale.translators.pop(("general", DOMAIN), None)  # Sphinx would keep the language of an earlier build in this process
    app.add_config_value("translations_of_bookstitch", "", "env")  # a hash, so that a changed translation renews every page


def use_catalog(app: Sphinx, config: Config) -> None:
    """Choose the words of this build. A catalogue that `conf.py` or another extension has added comes first. Raises `BookError`."""
    language = config.language or "en"
    translations = catalogs.load(language, Path(app.srcdir), config.locale_dirs)
    babel_catalog = Catalog(fuzzy=False)
    for message, translation in translations.items():
        babel_catalog.add(message, translation)
    with tempfile.TemporaryDirectory() as folder:  # Sphinx takes only a compiled file, and reads it at once
        mo_path = Path(folder, language, "LC_MESSAGES", f"{DOMAIN}.mo")
        mo_path.parent.mkdir(parents=True)
        with mo_path.open("wb") as file:
            write_mo(file, babel_catalog)
        app.add_message_catalog(DOMAIN, folder)
    gettext = locale.get_translator(DOMAIN).gettext
    registered_translations = {message: gettext(message) for message in catalogs.all_messages() if gettext(message) != message}
    messages.use(translations | registered_translations)
    config.translations_of_bookstitch = digest(messages.catalog())


def translate_folds(_app: Sphinx, _name: str, _template: str, context: dict[str, Any], _doctree: Any) -> None:
    """Translate the labels of folded cells, unless the author has chosen others. MyST-NB has them only in English."""
    if "body" not in context or not messages.catalog():
        return
    labels = {
        "Show code cell source": translate("Show code cell source"),
        "Hide code cell source": translate("Hide code cell source"),
        "Show code cell output": translate("Show code cell output"),
        "Hide code cell output": translate("Hide code cell output"),
        "Show code cell outputs": translate("Show code cell outputs"),
        "Hide code cell outputs": translate("Hide code cell outputs"),
        "Show code cell content": translate("Show code cell content"),
        "Hide code cell content": translate("Hide code cell content"),
    }
    body = context["body"]
    for english_label, label in labels.items():
        body = body.replace(f'admonition-title">{english_label}</p>', f'admonition-title">{escaped(label)}</p>')
    toggle_label = escaped(translate("Toggle hidden content"))
    context["body"] = body.replace('<summary aria-label="Toggle hidden content">', f'<summary aria-label="{toggle_label}">')


def add_catalog_to_page(app: Sphinx) -> None:
    """Give the translations to `translate` in the scripts of the page that is being written."""
    if translations := messages.catalog():
        attributes: dict[str, Any] = {"type": "application/json", "id": "bookstitch-catalog"}
        catalog_json = json.dumps(translations, ensure_ascii=False).replace("<", "\\u003c")
        app.add_js_file(None, body=catalog_json, **attributes)
