"""Lets sphinxcontrib-bibtex, whose pybtex knows only BibTeX, show the BibLaTeX that reference managers export.

An entry gets BibTeX's fields beside its own. If the style cannot show it, because its type is unknown or a field is missing, it is
shown as the nearest type that the style can show. A fault in a file is a warning, and costs no other entry.
"""

from __future__ import annotations

import re
from contextlib import suppress
from functools import cache
from importlib.metadata import entry_points
from typing import Any

from pybtex import errors, plugin
from pybtex.bibtex.utils import split_name_list
from pybtex.database import Entry
from pybtex.database.input.bibtex import Parser
from pybtex.style.formatting import BaseStyle
from pybtex.style.template import FieldIsMissing
from sphinx.util import logging
from sphinxcontrib.bibtex import bibfile

log = logging.getLogger(__name__)
BIBTEX_FIELDS = {"journaltitle": "journal", "location": "address", "institution": "school"}
NEAREST_TYPES = {
    "report": "techreport",
    "thesis": "phdthesis",  # its field `type` replaces the words "PhD thesis"
    "conference": "inproceedings",
    "mvproceedings": "proceedings",
    **dict.fromkeys(("mvbook", "collection", "mvcollection", "reference", "mvreference"), "book"),
    **dict.fromkeys(("inbook", "bookinbook", "inreference"), "incollection"),
}
TYPE_WORDS = {  # for the keywords that the field `type` may hold
    "phdthesis": "PhD thesis",
    "mathesis": "Master's thesis",
    "techreport": "Technical report",
    "resreport": "Research report",
}
SOURCE_FIELDS = ("journal", "booktitle", "eventtitle", "type", "school", "organization", "publisher", "version", "volume", "pages")
YEAR = re.compile(r"(?:^|/)(-?\d{4})")  # in a date such as 2019-03, or a range such as 2019-12-30/2020-01-02
FONT_COMMAND = re.compile(r"\\(emph|mkbib[a-z]+|text(it|bf|sc|tt|rm|subscript|superscript))(?=\{)")  # pybtex would print its name
ESCAPED_SIGN = re.compile(r"\{?\\([_%&#$~])(?:\{\})?\}?")  # Mendeley writes `{\_}` even in an address
NAME_PART = re.compile(r"(\w+)\s*=\s*(\{.*?\}(?=\s*(?:,|$))|[^,]*)")
format_in_bibtex = BaseStyle.format_entry


def install() -> None:
    """Call this before Sphinx makes its environment, which reads the files. Neither library has a hook for these steps."""
    vars(bibfile)["Parser"] = BibLatexParser
    BaseStyle.format_entry = format_entry
    plugin.entry_points = cache(entry_points)  # or each citation would search all installed packages


class BibLatexParser(Parser):  # type: ignore[misc]
    def parse_string(self, text: str) -> Any:
        with errors.capture() as faults:
            super().parse_string(text)
        for fault in faults:
            log.warning("%s: %s", self.filename, fault, type="bibtex", subtype="bibfile_data_error")
        for entry in self.data.entries.values():
            if parent := self.data.entries.get(entry.fields.get("crossref", "")):
                inherit(entry, parent)
        return self.data

    def process_entry(self, entry_type: str, key: str, fields: list[tuple[str, list[str]]]) -> None:
        filled_fields = []
        for name, pieces in fields:
            value = " ".join(FONT_COMMAND.sub("", "".join(pieces)).split())
            if value and name in self.person_fields:
                value = " and ".join(map(bibtex_name, split_name_list(value)))
            if value:
                filled_fields.append((name, [value]))
        super().process_entry(entry_type, key, filled_fields)
        add_bibtex_fields(self.data.entries[key])


def bibtex_name(name: str) -> str:
    """Turn `family=Berg, given=Jan, prefix=van der`, as Better BibTeX writes it, into `van der Berg, Jan`."""
    parts = dict(NAME_PART.findall(name))
    if "family" not in parts:
        return name
    return f"{parts.get('prefix', '')} {parts['family']}, {parts.get('suffix', '')}, {parts.get('given', '')}"


def add_bibtex_fields(entry: Any) -> None:
    fields = entry.fields
    for name, bibtex_field in BIBTEX_FIELDS.items():
        if name in fields:
            fields.setdefault(bibtex_field, fields[name])
    if "date" in fields:
        years = dict.fromkeys(YEAR.findall(fields["date"]))
        fields.setdefault("year", "--".join(years) or fields["date"])
    if not entry.persons:
        fields.setdefault("title", entry.key)  # a citation by author and year has nothing else to show
    if "title" in fields and "subtitle" in fields:
        fields["title"] += f": {fields.pop('subtitle')}"
    if entry.type == "thesis":
        fields.setdefault("type", "Thesis")
    if fields.get("type") in TYPE_WORDS:
        fields["type"] = TYPE_WORDS[fields["type"]]
    if "eprint" in fields and fields.get("eprinttype", "arxiv").lower() != "arxiv":  # pybtex links every `eprint` to arXiv
        fields.setdefault(fields["eprinttype"], fields.pop("eprint"))
    for name in ("url", "doi"):
        if name in fields:
            fields[name] = ESCAPED_SIGN.sub(r"\1", fields[name])
    if sources := [fields[name] for name in SOURCE_FIELDS if name in fields]:
        fields.setdefault("howpublished", ", ".join(sources))  # a `misc` shows no other source


def inherit(entry: Any, parent: Any) -> None:
    """Give a chapter what it lacks of the book that its `crossref` names. sphinxcontrib-bibtex does not follow that field."""
    for name in ("booktitle", "year", "publisher", "address"):
        if name in parent.fields:
            entry.fields.setdefault(name, parent.fields[name])
    if "title" in parent.fields:
        entry.fields.setdefault("booktitle", parent.fields["title"])


def format_entry(style: Any, label: str, entry: Any, bib_data: Any = None) -> Any:
    """Format an entry as its own type, the nearest type or a `misc`, which needs no field. The entry keeps its type for filters."""

    def format_as(entry_type: str, persons: Any) -> Any:
        stand_in = Entry(entry_type, entry.fields, persons)
        stand_in.key = entry.key
        return format_in_bibtex(style, label, stand_in, bib_data)

    entry_types = [entry.type, NEAREST_TYPES.get(entry.type, entry.type)]
    if entry.type == "inbook" and "booktitle" in entry.fields:  # BibTeX's `inbook` has one title, and would omit the book's
        entry_types.reverse()
    for entry_type in entry_types:
        if hasattr(style, f"get_{entry_type}_template") or hasattr(style, f"format_{entry_type}"):
            with suppress(FieldIsMissing):
                return format_as(entry_type, entry.persons)
    names = entry.persons.get("author") or entry.persons.get("editor")
    return format_as("misc", {"author": names} if names else {})
