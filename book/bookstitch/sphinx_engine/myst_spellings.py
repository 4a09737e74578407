"""Respells the tokens of a page that was written for Jupyter Book 2, so that Sphinx's MyST reads them alike.

Only tokens change, so code stays code, and warnings keep their lines. `myst_nodes` does what needs the whole book.
"""

from __future__ import annotations

import html
import json
import re
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import takewhile
from typing import Any

import yaml
from docutils.parsers.rst import directives
from markdown_it import MarkdownIt
from markdown_it.rules_core import StateCore
from markdown_it.token import Token
from sphinx.locale import admonitionlabels

from bookstitch import markup
from bookstitch.config.myst_config import macros_of
from bookstitch.notebooks.cell_options import OPTIONS
from bookstitch.prose import outline
from bookstitch.prose.citations import citations_plugin
from bookstitch.prose.jupyter_cells import front_matter

DIRECTIVE = re.compile(r"\{(?P<name>[\w:-]+)(?P<inline_options>\s[^{}]*)?\}\s*(?P<argument>.*)")
OPTION = re.compile(r"\s*:(?P<name>[\w-]+):(?P<value>(?:\s.*)?)", re.DOTALL)
INLINE_OPTION = re.compile(r"""(?P<mark>[#.])(?P<word>[\w:-]+)|(?P<name>[\w-]+)=(?P<value>"[^"]*"|\S+)""")
DIRECTIVE_NAMES = {"aside": "margin", "code": "code-block", "proof": "prf:proof", "callout": "admonition", "toc": "tableofcontents"}
TAG_BY_ROLE = {"u": "u", "underline": "u", "del": "del", "delete": "del", "strike": "del"}
TAG_BY_ROLE |= dict.fromkeys(("sc", "smallcaps"), 'span style="font-variant: small-caps"')
DOI = re.compile(r"@?(?:https?://(?:dx\.)?doi\.org/|doi:)?(?P<doi>10\.\d{4,}/\S+)")
PAGE = re.compile(r"(?P<name>[^:#]+)\.(?:md|ipynb)")
GLOSSARY = "myst-glossary"  # the class of a box whose definitions `myst_nodes` makes terms
UNSUPPORTED_FIELDS = ("abstract", "parts", "bibliography")  # of a page's front matter


@dataclass
class Directive:
    name: str
    argument: str
    options: dict[str, str]
    body: str
    body_offset: int  # the number of lines with options above the body


def myst_plugin(parser: MarkdownIt, renderer: Any) -> None:
    """The rule follows `inline`, since only those rules see all cells of a notebook together."""

    def respell(state: StateCore) -> None:
        tokens = [new_token for token in without_removed_blocks(state.tokens) for new_token in respelled(token, renderer)]
        if tokens and tokens[0].type in ("front_matter", "nb_initialise"):
            notebook = renderer.links.demo.content
            fields = mapping_in(tokens[0].content) or notebook["metadata"] | front_matter(notebook["cells"])
            if front_matter(notebook["cells"]):  # that cell shows its title and subtitle already
                fields = {name: value for name, value in fields.items() if name not in ("title", "subtitle", "abstract")}
            apply_front_matter(tokens, fields, state)
        state.tokens[:] = tokens

    parser.use(citations_plugin).core.ruler.after("inline", "myst_spellings", respell)


def mapping_in(text: str) -> dict[str, Any]:
    try:
        fields = yaml.safe_load(text)
    except (yaml.YAMLError, ValueError):  # MyST reports faulty front matter
        return {}
    return fields if isinstance(fields, dict) else {}


def without_removed_blocks(tokens: list[Token]) -> Iterator[Token]:
    """Drop the text from `+++ {"tags": ["remove-cell"]}` to the next break, or to the end of its cell."""
    is_removed = False
    for token in tokens:
        if token.level == 0 and token.type.startswith(("myst_block_break", "nb_cell")):
            is_removed = token.type == "myst_block_break" and "remove-cell" in str(mapping_in(token.content).get("tags"))
        if not is_removed:
            yield token


def apply_front_matter(tokens: list[Token], fields: dict[str, Any], state: StateCore) -> None:
    """Put a page's label, title, subtitle and macros at its top. A first heading that repeats the title stays the only one."""
    heading_index = next(iter(outline.heading_indexes(tokens)), None)
    title = " ".join(str(fields.get("title") or "").split())
    if title and (heading_index is None or title != outline.text_at(tokens, heading_index)):
        heading_index = 1
        tokens[1:1] = block_tokens("heading", "h1", title, state)
    additions = [unsupported(f"{name} in front matter", [0, 1]) for name in UNSUPPORTED_FIELDS if name in fields]
    if fields.get("subtitle"):
        additions += block_tokens("paragraph", "p", str(fields["subtitle"]), state)
    if macros := macros_of(fields.get("math"), "front matter: math"):
        definitions = Token("math_inline", "math", 0, map=[0, 1], content="".join(macro.definition for macro in macros))
        additions.append(definitions)
    body_index = 1 if heading_index is None else heading_index + outline.HEADING_TOKENS
    tokens[body_index:body_index] = additions
    if fields.get("label") and heading_index:
        tokens.insert(heading_index, target(str(fields["label"]), tokens[heading_index]))


def block_tokens(kind: str, tag: str, text: str, state: StateCore) -> list[Token]:
    content = Token("inline", "", 0, map=[0, 1], content=text, children=state.md.inline.parse(text, state.md, state.env, []))
    return [Token(f"{kind}_open", tag, 1, map=[0, 1]), content, Token(f"{kind}_close", tag, -1)]


def unsupported(construct: str, lines: list[int] | None) -> Token:
    return Token("unsupported", "", 0, map=lines, info=construct)


def target(label: str, token: Token) -> Token:
    return Token("myst_target", "", 0, map=token.map, content=label, level=token.level)


def respelled(token: Token, renderer: Any) -> list[Token]:
    if token.type in ("fence", "colon_fence") and (first_line := DIRECTIVE.fullmatch(token.info.strip())):
        return respelled_directive(token, read_directive(first_line, token.content), renderer)
    if token.type == "nb_cell_code":
        return labelled_cell(token)
    if token.children:
        token.children = [new_child for child in token.children for new_child in respelled_inline(child, renderer)]
    return [token]


def labelled_cell(token: Token) -> list[Token]:
    """Let a label name a cell, unless it names the cell's figure or equation. `{code-cell}` has its options in the metadata."""
    metadata = token.meta["metadata"]
    options = metadata.setdefault(OPTIONS, {})
    options |= {name: str(metadata[name]) for name in ("label", "caption") if name in metadata}
    label = options.get("label", "")
    has_own_target = options.get("caption") or label.startswith("eq-")
    needs_target = label and not has_own_target and "remove-cell" not in metadata.get("tags", ())
    return [target(label, token), token] if needs_target else [token]


def respelled_inline(token: Token, renderer: Any) -> list[Token]:
    role = token.meta["name"] if token.type == "myst_role" else ""
    is_citing_role = role.partition(":")[0] == "cite"
    if (is_citing_role or token.type == "citation") and (links := doi_links(token.content, renderer.links.env)):
        return links
    if is_citing_role:
        token.content = re.sub(r"\s*;\s*(?![^{]*\})", ",", token.content)
        token.meta["name"] = "cite:t" if role == "cite" and "," not in token.content else role
    elif tag := TAG_BY_ROLE.get(role):
        return [Token("html_inline", "", 0, content=f"<{tag}>{html.escape(token.content)}</{tag.split()[0]}>")]
    elif token.type == "image" and str(token.attrs["src"]).startswith("#"):
        return [Token("myst_role", "", 0, content=str(token.attrs["src"]), meta={"name": "embed"})]
    return [token]


def doi_links(citation: str, env: Any) -> list[Token]:
    """Return links for a citation of nothing but DOIs that the bibliography lacks. Jupyter Book 2 would look them up online."""
    bibliography = env.domaindata.get("cite", {}).get("bibdata")
    matches = [DOI.fullmatch(item.strip()) for item in re.split("[;,]", citation.strip("[]"))]
    dois = [match["doi"] for match in matches if match and not (bibliography and match["doi"] in bibliography.data.entries)]
    if len(dois) < len(matches):
        return []
    links = "; ".join(markup.tag("a", f"doi:{doi}", href=f"https://doi.org/{doi}") for doi in dois)
    return [Token("html_inline", "", 0, content=f"({links})")]


def read_directive(first_line: re.Match[str], content: str) -> Directive:
    lines = content.splitlines(keepends=True)
    option_lines = [line for line in takewhile(bool, map(OPTION.fullmatch, lines)) if line]
    options = inline_options(first_line["inline_options"] or "") | {line["name"]: line["value"].strip() for line in option_lines}
    name = DIRECTIVE_NAMES.get(first_line["name"], re.sub(r"^proof:", "prf:", first_line["name"]))
    return Directive(name, first_line["argument"], options, "".join(lines[len(option_lines) :]), len(option_lines))


def respelled_directive(token: Token, directive: Directive, renderer: Any) -> list[Token]:
    """Return a directive by Sphinx's names. A label that it has no option for goes before it."""
    notices = []
    lacks_closing_line = token.map and token.map[1] - token.map[0] == len(token.content.splitlines()) + 1
    if lacks_closing_line and renderer.links.demo.path.suffix == ".md":  # Jupytext takes a cell out of a block between colons
        notices.append(unsupported("a directive that is not closed before the next cell, or at all", token.map))
    if directive.name == "code-cell":  # MyST-NB has taken the cells that it can run
        notices.append(unsupported("a cell within a directive, or on a page without a kernelspec; it does not run", token.map))
        if re.search("remove-(cell|input)", directive.options.pop("tags", "") + directive.body):
            return notices
        directive.name = "code-block"
    choose_equivalent(directive)
    directive_class, _messages = directives.directive(directive.name, renderer.language_module_rst, renderer.document)
    if directive_class is None:  # the renderer names it
        return [token]
    label = rename_options(directive.options, directive_class.option_spec or {})
    token.info = f"{{{directive.name}}} {directive.argument}"
    if not token.content.startswith("---"):  # options in YAML are Sphinx's own habit
        option_lines = [f":{name}: {as_yaml(value)}\n" for name, value in directive.options.items()]
        # The body keeps its lines, unless it needs a blank one: Sphinx's MyST would take `:::` for another option.
        blank_count = max(directive.body_offset - len(option_lines), int(directive.body.startswith(":") and bool(option_lines)))
        token.content = "".join(option_lines) + "\n" * blank_count + directive.body
    return [*notices, target(label, token), token] if label else [*notices, token]


def as_yaml(value: str) -> str:
    """Quote a value with a `#`, which Sphinx's MyST would take for the start of a comment."""
    return json.dumps(value, ensure_ascii=False) if "#" in value and value[0] not in "\"'" else value


def choose_equivalent(directive: Directive) -> None:
    """Change a directive whose namesake in Sphinx can do less."""
    options = directive.options
    classes = options.pop("class", "").split()
    options.pop("icon", None)  # the theme decides
    if "dropdown" in classes and options.pop("open", "false") != "false":
        classes.remove("dropdown")
    has_title = directive.argument and directive.body.strip()
    if directive.name in admonitionlabels and (has_title or "dropdown" in classes):  # only `admonition` takes a title
        if not has_title:
            directive.body += directive.argument
            directive.argument = str(admonitionlabels[directive.name])
        classes.insert(0, directive.name)
        directive.name = "admonition"
    elif directive.name == "glossary" and re.search(r"^ *: ", directive.body, re.MULTILINE):  # a definition list
        directive.name = "container"
        directive.argument = GLOSSARY
    elif directive.name == "figure" and directive.argument[:1] in ("#", ""):
        directive.name = "embedded-figure"
    elif directive.name == "grid":
        directive.body = re.sub(r"(?m)^([:`]{3,} *)\{card\}", r"\1{grid-item-card}", directive.body)
    elif directive.name.endswith("card") and (page := PAGE.fullmatch(options.get("link", ""))):
        options |= {"link": page["name"], "link-type": "doc"}
    if directive.name == "div":
        directive.argument += "".join(f" {name}" for name in classes)
    elif classes:
        options["class"] = " ".join(classes)


def inline_options(text: str) -> dict[str, str]:
    """Read the options that follow a directive's name.

    >>> inline_options(' #tides .dropdown .wide width="50%"')
    {'label': 'tides', 'class': 'dropdown wide', 'width': '50%'}
    """
    options: dict[str, str] = {}
    for option in INLINE_OPTION.finditer(text):
        name = {"#": "label", ".": "class"}.get(option["mark"], option["name"])
        value = option["word"] or option["value"].strip('"')
        options[name] = f"{options.get(name, '')} {value}".strip()
    return options


def rename_options(options: dict[str, str], known_names: dict[str, Any]) -> str:
    """Give options the names that a directive knows. Returns the label, if the directive takes none."""
    if "nonumber" in known_names and "false" in (options.pop("enumerated", ""), options.pop("numbered", "")):
        options["nonumber"] = ""
    if "caption" in known_names and "filename" in options:
        options.setdefault("caption", options.pop("filename"))
    label = options.pop("label", "") or options.pop("name", "")
    label_option = next((name for name in ("label", "name") if name in known_names), None)
    if label and label_option:
        options[label_option] = label
        return ""
    return label
