"""Parses demo markers, and reports comments that only look like markers.

The one valid form is `<!-- @demo:num="3" -->`: one space on each side, a decimal number without leading zeros, double
quotes. As Markdown allows, it may be indented by up to three spaces. A near miss is a fault and not a comment, because a
comment is invisible: the demo would silently vanish from the page. Text is normalised first (NFKC, lower case, no spaces),
so that a full-width colon or a non-breaking space does not hide an intended marker.

`bookstitch_lookalikes` says how near is too near: `close` takes what begins like a marker, `broad` takes any HTML that mentions
`@demo` or a demo's number, and `none` takes nothing. These are pure functions on strings; `stitch` finds the comments in a page.
Limit: a marker misspelt beyond recognition stays a comment; the notebook that it named is then reported as unused.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Iterator

from markdown_it import MarkdownIt

VALID_MARKER = '<!-- @demo:num="N" -->'
MARKER = re.compile(r' {0,3}<!-- @demo:num="(0|[1-9][0-9]*)" -->[ \t]*\n?')
DIRECTIVE = re.compile(r"(?:[`~:]{3} *\{|\.\. )(?:bookstitch-)?(?P<name>demo|include)(?:\}|::) +(?P<argument>[^`]+)$")

COMMENT = re.compile(r"<!--.*?(?:-->|\Z)", re.DOTALL)
CODE_SPAN = re.compile(r"`+[^`]*`+")
NOT_MARKUP = re.compile(r"<(script|style|textarea)\b.*?</\1>", re.DOTALL | re.IGNORECASE)

# These match normalised text. Visible text may speak of demos and numbers, so only the marker's own shape counts there.
CLOSE_COMMENT = re.compile(r"\W*(?:@demos?\W*(?:num\W|\d+\W*$|$|\w{1,6}=)|demos?\W?num=|@(?:d\w{2,4}|\w?emo|edmo):num=)")
CLOSE_TEXT = re.compile(r"(?:^|<)\W*@demos?[:=]?num[=:]")
BROAD_HTML = re.compile(r"@demo|demos?[:=]?num")
BROAD_COMMENT = re.compile(r"num[=:]\W?[0-9]")
BROAD_TEXT = re.compile(r"@demos?[:=]?num")


class MalformedMarker(ValueError):
    """A comment or a line of text that somebody meant as a marker."""


def normalise(text: str) -> str:
    """Remove differences that are easy to overlook: compatibility forms, case, spaces, invisible characters."""
    folded_text = unicodedata.normalize("NFKC", text).casefold()
    return "".join(character for character in folded_text if character.isprintable() and character != " ")


def parse_comment(text: str, lookalike_rule: str = "close") -> int | None:
    """The number that a raw HTML block asks for; None when it has nothing to do with demos.

    >>> parse_comment('<!-- @demo:num="3" -->')
    3
    >>> parse_comment("<!-- an ordinary comment -->") is None
    True

    Raises MalformedMarker for everything in between.
    """
    if match := MARKER.fullmatch(text):
        return int(match[1])
    if lookalike_rule == "none":
        return None
    comments = [normalise(comment) for comment in COMMENT.findall(NOT_MARKUP.sub("", text))]
    is_broad_match = lookalike_rule == "broad" and (BROAD_HTML.search(normalise(text)) or any(map(BROAD_COMMENT.search, comments)))
    if is_broad_match or any(map(CLOSE_COMMENT.match, [normalise(text), *comments])):
        raise MalformedMarker(f"malformed demo marker {excerpt(text)}: {explain_lookalike(text)}")
    return None


def explain_lookalike(text: str) -> str:
    """Say why a look-alike is not a marker, and what to do about it."""
    has_marker_line = any(MARKER.fullmatch(line.lstrip(" \t")) for line in text.split("\n"))
    if has_marker_line and "\n" in text.strip():
        return "it is part of the HTML block around it; put a blank line before and after it"
    if character_problem := describe_odd_character(text):
        return character_problem
    if MARKER.search(text):
        return f"it shares its line with something else; write {VALID_MARKER} alone on its line"
    number_match = re.search(r'@demo:num="([^"]*)"', text)
    if not number_match:
        fault = "the number needs double quotes" if "@demo:num=" in text else "it is misspelt"
        return f"{fault}; write {VALID_MARKER}"
    if not re.fullmatch("0|[1-9][0-9]*", number_match[1]):
        return f"{number_match[1]!r} is not a whole number without leading zeros"
    if re.match(r"\s*\w+=", text[number_match.end() :]):
        return "a marker takes only a number; the {demo} directive shows a single cell"
    return f"it needs two hyphens and one space on each side; write {VALID_MARKER}"


def describe_odd_character(text: str) -> str:
    """Name the first character of a marker that an editor or a keyboard has swapped in, or return an empty string."""
    for marker in re.findall(r"[^\w\n]*@[^>\n]*[^\w\n]*", text):
        for character in marker:
            if not character.isascii():
                return f"it contains U+{ord(character):04X} {unicodedata.name(character, '')}; retype the line as {VALID_MARKER}"
    return ""


def check_text(text: str, lookalike_rule: str = "close", *, is_rst: bool = False) -> None:
    """Raise `MalformedMarker` if visible text was meant as a marker (`<!- @demo:num="3" -->` is not a comment)."""
    pattern = BROAD_TEXT if lookalike_rule == "broad" else CLOSE_TEXT
    if lookalike_rule != "none" and pattern.search(normalise(text)):
        explanation = (
            describe_odd_character(text) or f"it is not an HTML comment; write {VALID_MARKER}, or put it in backticks to show it"
        )
        if is_rst:
            explanation = "reStructuredText has no HTML comments; write `.. demo:: N`"
        raise MalformedMarker(f"this text looks like a demo marker, {excerpt(text)}: {explanation}")


def requests_in(source: str, *, with_mistyped: bool) -> Iterator[tuple[str, str]]:
    """Yield the name and the argument of each `demo` and `include` directive outside a listing. A marker counts as `demo`."""
    listings = [token for token in MarkdownIt().parse(source) if token.type == "fence" and "{" not in token.info]
    quoted_rows = {row for listing in listings if listing.map for row in range(*listing.map)}
    lines = [line for row, line in enumerate(source.split("\n")) if row not in quoted_rows]
    for line in lines:
        if directive := DIRECTIVE.search(line):
            yield directive["name"], directive["argument"].strip()
        elif marker := MARKER.fullmatch(line.lstrip(" \t>*+-.)0123456789").rstrip()):  # it may be in a list or a quotation
            yield "demo", marker[1]
        elif with_mistyped:
            yield from (("demo", str(number)) for number in numbers_in_mistyped(line))


def numbers_in_mistyped(line: str) -> set[int]:
    """Return the demos that a line of Markdown is meant to show, if the build would refuse it as a malformed marker."""
    text = CODE_SPAN.sub("", line)
    try:
        check_text(COMMENT.sub("", text))
        for comment in COMMENT.findall(text):
            if parse_comment(comment) is not None:  # it shares its line with something else
                return numbers_in(comment)
    except MalformedMarker:
        return numbers_in(text)
    return set()


def numbers_in(text: str) -> set[int]:
    """Return the demos that a faulty marker was probably meant to show."""
    return {int(digits) for digits in re.findall(r"(?:demo|num)\D{0,9}(\d{1,9})", normalise(text))}


def excerpt(text: str, width: int = 60) -> str:
    """The part of a text that is worth showing in a message: the line with the word, cut at `width`."""
    lines = [line.strip(" ") for line in text.splitlines()] or [""]
    shown_line = next((line for line in lines if "demo" in normalise(line) or "num" in normalise(line)), lines[0])
    return repr(shown_line if len(shown_line) <= width else shown_line[: width - 1] + "…")
