"""Renders a whole page as its author saw it in Jupyter or on GitHub."""

from __future__ import annotations

import os
import re
from functools import cache
from pathlib import Path
from typing import Any

from docutils import nodes
from docutils.parsers.rst import directives
from markdown_it.token import Token
from markdown_it.tree import SyntaxTreeNode
from pygments.lexers import find_lexer_class_by_name  # type: ignore[import-untyped]
from sphinx.highlighting import lexer_classes, lexers

from bookstitch.adoption.names import readable_name
from bookstitch.sphinx_engine import anchors
from bookstitch.sphinx_engine.links import Links
from bookstitch.sphinx_engine.render import Renderer
from bookstitch.stitching import jupyter_markdown, outline

ALERT = re.compile(r"\[!(NOTE|TIP|IMPORTANT|WARNING|CAUTION)\]")
OUTER_ENVIRONMENT = re.compile(r"\s*\\begin\{((?:equation|align|alignat|eqnarray|gather|multline)\*?)\}.*\\end\{\1\}\s*", re.DOTALL)


class PageRenderer(Renderer):
    """The renderer of demos, for a notebook or a Markdown file that has the page to itself."""

    footnote_prefix = ""

    def render_page(self, links: Links, tokens: list[Token], definitions: dict[str, Any], metadata: dict[str, Any]) -> None:
        self.links = links
        tokens = jupyter_markdown.contain_html(tokens)
        has_title_in_metadata = "title" in metadata and self.md.options["myst_config"].title_to_header
        if not has_title_in_metadata and not may_include_title(tokens):
            outline.arrange(tokens, str(metadata.get("title") or self.default_title()))
        self.render(tokens, self.md.options, definitions)
        for formula in self.document.findall(nodes.math_block):
            if OUTER_ENVIRONMENT.fullmatch(formula.astext()) and not formula.get("label"):  # MathJax refuses it inside another
                formula["nowrap"] = formula["no-wrap"] = True
        for transition in list(self.document.findall(nodes.transition)):
            previous_node = transition.parent[transition.parent.index(transition) - 1]
            if isinstance(previous_node, nodes.title):  # MyST 3 puts the footnotes' rule there, and docutils refuses it
                transition.replace_self(nodes.raw("", '<hr class="footnotes docutils">', format="html"))
        anchors.link_within_page(self.document)
        links.rebase_paths(self.document)

    def default_title(self) -> str:
        env = self.links.env
        path = self.links.demo.path
        if env.docname == env.config.root_doc:
            return str(env.config.project)
        return readable_name(path.parent.name if path.stem.lower() in ("readme", "index") else path.stem)

    def render_heading(self, token: SyntaxTreeNode) -> None:
        if not token.meta.get(outline.IS_ASIDE):
            super().render_heading(token)
            return
        holder = nodes.Element()  # MyST makes a rubric of a heading that is not directly in a section
        with self.current_node_context(holder):
            super().render_heading(token)
        self.current_node.extend(holder.children)

    def render_html_block(self, token: SyntaxTreeNode) -> None:
        marked_html = jupyter_markdown.mark_formulas(token.content)
        if marked_html == token.content or "dollarmath" not in self.md_config.enable_extensions or "admonition" in marked_html:
            super().render_html_block(token)
            return
        block = nodes.raw("", marked_html, format="html")
        self.add_line_and_source_path(block, token)
        self.current_node.extend([block, nodes.math("", "")])  # only a page with a formula loads MathJax

    def render_blockquote(self, token: SyntaxTreeNode) -> None:
        """GitHub's `> [!NOTE]` is an admonition."""
        super().render_blockquote(token)
        quotation = self.current_node[-1]
        first_text = quotation.next_node(nodes.Text)
        match = ALERT.fullmatch(first_text or "")
        if match:
            first_text.parent.remove(first_text)
            admonition_class = getattr(nodes, match[1].lower())
            quotation.replace_self(admonition_class("", *quotation.children))

    def render_fence(self, token: SyntaxTreeNode) -> None:
        """Jupyter shows the code in R Markdown's ```{python}. MyST would drop it as an unknown directive."""
        match = re.fullmatch(r"\{(\w+)\}", token.info.strip())
        if match and has_lexer(match[1]):
            language = match[1]
            directive_class, _messages = directives.directive(language, self.language_module_rst, self.document)
            if not directive_class:
                token.to_tokens()[0].info = language
        super().render_fence(token)

    def create_highlighted_code_block(self, text: str, lexer_name: str | None, *arguments: Any, **options: Any) -> Any:
        """Code in an unknown language, or with a mistake in it, is no reason for a warning."""
        is_known_language = not lexer_name or lexer_name in {"default", *lexers, *lexer_classes} or has_lexer(lexer_name)
        block = super().create_highlighted_code_block(text, lexer_name if is_known_language else "none", *arguments, **options)
        block["force"] = True
        return block

    def render_link_unknown(self, token: SyntaxTreeNode) -> None:
        """Note where a link to a folder would lead. Its name may be a label as well, which only the whole book can tell."""
        address, _, fragment = str(token.attrs["href"]).partition("#")
        path = self.links.locate(address.partition("?")[0])
        env = self.links.env
        name_in_book = self.links.build.settings.name(path)
        docname = name_in_book.removesuffix(".html")
        if path.suffix == ".html" and docname in env.found_docs:  # a link for the course's earlier site
            path = Path(env.doc2path(docname))
        super().render_link_unknown(token)
        link = self.current_node[-1]
        if self.links.is_page(path):  # MyST does not undo every escape, such as the `%26` of an ampersand or the `%23` of `C#`
            anchor = self.md.normalizeLinkText(fragment) or None
            link.attributes.update(refdomain="doc", reftarget=env.path2doc(str(path)), reftargetid=anchor)
        elif os.path.isdir(path) and docname not in env.found_docs:
            link[anchors.FOLDER] = name_in_book


@cache
def has_lexer(language: str) -> bool:
    try:
        find_lexer_class_by_name(language)
    except ValueError:
        return False
    return True


def may_include_title(tokens: list[Token]) -> bool:
    """Whether a directive before the first heading may bring headings of its own."""
    for token in tokens:
        if token.type == "heading_open":
            return False
        if token.info.startswith(("{include}", "{eval-rst}")):
            return True
    return False
