"""A notebook's raw HTML: finds its addresses, so that their files can go into the site, and keeps it from breaking the page."""

from __future__ import annotations

import html
import re
from collections.abc import Callable, Mapping

NOT_RELATIVE = re.compile(r"$|/|[a-z][a-z0-9+.-]*:", re.IGNORECASE)
TAG = re.compile(r"""(?P<tag><[a-z](?:"[^"]*"|'[^']*'|[^<>"'])*+>)|<!--.*?-->""", re.IGNORECASE | re.DOTALL)
SRCSET = re.compile(r"""(?<=^\ssrcset=["'])(?!data:)[^"']*""", re.IGNORECASE)
ADDRESS = re.compile(r"""(\s(?:src|href|poster|data)\s*=\s*["']?)((?<=")[^"#?]*|(?<=')[^'#?]*|[^\s>#?]*)""", re.IGNORECASE)
ATTRIBUTE = re.compile(r"""\s[\w:-]+\s*=\s*(?:"[^"]*"|'[^']*'|[^\s>]*)""")

ATTRIBUTES = r"""(?:=\s*"[^"]*"?|=\s*'[^']*'?|[^>])*+"""
MARKUP = re.compile(
    r"<!--.*?(?:(?<=--)>|(?P<open_comment>\Z))"
    rf"|<(?P<verbatim>script|style|textarea|title|iframe)(?=[\s>]){ATTRIBUTES}(?<!/)>.*?(?:</(?P=verbatim)\s*>|(?P<open_text>\Z))"
    rf"|<(?P<end>/)?(?P<name>[a-z][^\s/>]*){ATTRIBUTES}(?:>|(?P<open_tag>\Z))",
    re.IGNORECASE | re.DOTALL,
)
UNPAIRED = re.compile("area|base|body|br|col|embed|head|hr|html|img|input|link|meta|p|param|source|track|wbr")
END_IS_OPTIONAL = re.compile("caption|colgroup|dd|dt|li|optgroup|option|rp|rt|tbody|td|tfoot|th|thead|tr")
ID_LISTS = re.compile(r"""(\s(?:id|for|headers|list|aria-(?:labelledby|describedby|controls))=["'])([^"']*)""")
ID_LINKS = re.compile(r"""(href=["']#|url\((?:["']|&quot;|&#x27;)?#)([^"'&)]+)""")
ID_SELECTORS = re.compile(r"(#)([\w-]+)(?=[^{};]*\{)")


def rename_ids(text: str, new_id_by_old: Mapping[str, str]) -> str:
    """Return HTML or SVG with other ids, and with its references to them changed to match.

    >>> rename_ids('<g id="a"/><use href="#a" fill="#a"/> id="a"', {"a": "b"})
    '<g id="b"/><use href="#b" fill="#a"/> id="a"'
    """

    def rename_in_reference(match: re.Match[str]) -> str:
        prefix, old_ids = match.groups()
        new_ids = new_id_by_old.get(old_ids) or " ".join(new_id_by_old.get(old_id, old_id) for old_id in old_ids.split(" "))
        return prefix + new_ids

    def rename_in_element(match: re.Match[str]) -> str:
        id_pattern = ID_SELECTORS if match["verbatim"] == "style" else ID_LISTS
        element = id_pattern.sub(rename_in_reference, match[0])
        return ID_LINKS.sub(rename_in_reference, element)

    return MARKUP.sub(rename_in_element, text) if new_id_by_old else text


def replace_addresses(text: str, replacement_for: Callable[[str], str | None]) -> str:
    """Return HTML with each relative address replaced. An address stays if its replacement is None."""

    def replace_address(match: re.Match[str]) -> str:
        prefix, escaped_address = match.groups()
        address = html.unescape(escaped_address).strip()  # as a browser does
        if NOT_RELATIVE.match(address):
            return match[0]
        return prefix + (replacement_for(address) or escaped_address)

    def replace_in_srcset(match: re.Match[str]) -> str:
        return re.sub(r"(^\s*|,\s*)([^\s,]+)", replace_address, match[0])

    def replace_in_attribute(match: re.Match[str]) -> str:
        attribute = match[0]  # the value of `srcdoc` has attributes of its own
        if ADDRESS.match(attribute):
            return ADDRESS.sub(replace_address, attribute, count=1)
        return SRCSET.sub(replace_in_srcset, attribute)

    def replace_in_tag(match: re.Match[str]) -> str:
        return ATTRIBUTE.sub(replace_in_attribute, match[0]) if match["tag"] else match[0]

    return TAG.sub(replace_in_tag, text)


def without_attributes(text: str, word: str) -> str:
    """Return HTML without the attributes whose value contains a word.

    >>> without_attributes('<a href="gone#top" id=a>gone</a>', "gone")
    '<a id=a>gone</a>'
    """

    def filter_tag(tag: re.Match[str]) -> str:
        return ATTRIBUTE.sub(lambda attribute: "" if word in attribute[0] else attribute[0], tag[0])

    return TAG.sub(filter_tag, text) if word in text else text


def balance_tags(text: str) -> str:
    """Return HTML that closes what it opens, and nothing else. In JupyterLab, too, an output cannot reach beyond its place.

    >>> balance_tags("</div><table><tr><td>cut short")
    '<table><tr><td>cut short</table>'
    """
    open_tags: list[str] = []

    def close_from(depth: int) -> str:
        closed_tags = open_tags[depth:]
        del open_tags[depth:]
        return "".join(f"</{tag_name}>" for tag_name in reversed(closed_tags) if not END_IS_OPTIONAL.fullmatch(tag_name))

    def mend_markup(match: re.Match[str]) -> str:
        tag_name = (match["name"] or "").lower()
        if match["open_comment"] is not None:
            return f"{match[0]}-->"
        if match["open_text"] is not None:
            return f"{match[0]}</{match['verbatim']}>"
        if match["open_tag"] is not None:
            return ""
        if not tag_name or UNPAIRED.fullmatch(tag_name):
            return match[0]
        if not match["end"]:
            closes_itself = match[0].endswith("/>") and {"svg", "math"} & {tag_name, *open_tags}  # HTML itself ignores the slash
            if not closes_itself:
                open_tags.append(tag_name)
            return match[0]
        if tag_name not in open_tags:
            return ""
        inner_tag_count = open_tags[::-1].index(tag_name)
        inner_end_tags = close_from(len(open_tags) - inner_tag_count)
        open_tags.pop()
        return inner_end_tags + match[0]

    return MARKUP.sub(mend_markup, text) + close_from(0)
