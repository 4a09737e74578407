"""Formulas are taken out before Markdown is read, and everything else stays as it was."""

from __future__ import annotations

import random

import pytest
from bookstitch.rendering.renderer import markdown_parser
from markdown_it.token import Token
from myst_parser.config.main import MdParserConfig

CONFIG = MdParserConfig(enable_extensions={"amsmath", "dollarmath", "colon_fence", "linkify"}, dmath_double_inline=True)
JUPYTER = markdown_parser(CONFIG, as_in_jupyter=True)
MYST = markdown_parser(CONFIG, as_in_jupyter=False)


def flat(tokens: list[Token]) -> list[Token]:
    return [each for token in tokens for each in (token, *flat(token.children or []))]


@pytest.mark.parametrize(
    ("text", "formulas"),
    [
        ("So $a\n- b$", ["a\n- b"]),
        (r"$\text{if $x$}$", [r"\text{if $x$}"]),
        (r"\\(a\\) and \\[b\\]", ["a", "b"]),
        ("> So $$a\n> > b$$", ["a\n> b"]),
        ("$$a\n> b$$", ["a\n> b"]),
        ("a | b\n-|-\n$ |y| $ | c\n2$|y|$s | d\n$5 | $P(A|B)$", [" |y| ", "|y|", "P(A|B)"]),
        ("Sum $ a\n+ b\n- c $ done", [" a\n+ b\n- c "]),
        ("$a$$b$", ["a", "b"]),
        ("It costs $5.\n\nSo $$a\n=\nb$$", ["a\n=\nb"]),
        ("`$$` and $$a\n=\n$$", ["a\n=\n"]),
        ("$$\na\n\nb\n$$\nor\n$$c$$", ["\na\n\nb\n", "c"]),
        ("$${a$$ and\n\n$$b$$", ["{a", "b"]),
        (r"\begin{x}\begin{x}a\end{x}\end{x}", [r"\begin{x}\begin{x}a\end{x}\end{x}"]),
        ("a | b\n-|-\n$$x\ny$$ | $|z|$", ["x\ny", "|z|"]),
    ],
)
def test_formulas_are_found(text: str, formulas: list[str]) -> None:
    assert [token.content for token in flat(JUPYTER.parse(text)) if token.tag == "math"] == formulas


@pytest.mark.parametrize(
    "text",
    [
        "- $5\n- $6 for $x$",
        "- costs $5\n- and $\\alpha$",
        '- "$" end\n- "$" again',
        "a | b\n-|-\nA | $$\nB | $$$\n$5 | $.50\n$1 | $-2",
        "% price in $\nThe value $\\alpha$",
        "Cost $5.\n% Secret $\\alpha$",
        "    $$\n\n# Next\n\n$$\na\n$$",
        "a | b\n-|-\n$P(A\\|B)$ | c",
        "- df$a\n- df$b",
        "Cost ($) | Tax ($)\n-|-\n5$ | 6$",
        "    $ a=1\n    $ b=2",
        "    $$\n      a\n    $$",
        "- ```\n  $$\n  ```\n\n$$\na\n$$ (my label)\n# End",
        "> :::{note}\n> $$\n> a\n> $$\n> :::",
        "So\n\n\\begin{align}\na\n\nb\n\\end{align}\n---",
        "<!-- $$ -->\n\n$$a$$",
        '[a](x?$a|b$ "$$c$$") ![$a|b$](x)',
    ],
)
def test_what_myst_read_rightly_keeps_its_tokens_and_lines(text: str) -> None:
    def essence(tokens: list[Token]) -> list[tuple[object, ...]]:
        return [(token.type, token.content, token.info, token.attrs, token.map) for token in flat(tokens)]

    assert essence(JUPYTER.parse(text)) == essence(MYST.parse(text))


@pytest.mark.parametrize(
    ("text", "formulas"),
    [
        (r"A 3$\times$3 matrix $A$ has rank $r$.", [r"\times", "A", "r"]),
        ("10$^3$, 2$x$ and $<$5", ["^3", "x", "<"]),
        ("$5 and $20, or $5-$10", []),
        ("5$ and 6$", []),
        ("$5 if n=1, or $6", []),
    ],
)
def test_a_formula_may_touch_a_digit_in_a_book_with_prices(text: str, formulas: list[str]) -> None:
    parser = markdown_parser(CONFIG.copy(dmath_allow_digits=False), as_in_jupyter=True)
    assert [token.content for token in flat(parser.parse(text)) if token.tag == "math"] == formulas


def test_no_text_leaves_a_placeholder_or_moves_the_last_line() -> None:
    marks = r"$ $$ $$ \begin{align} \end{align} \\( \\) \ { } ` ``` | [ ]( ) ]: [^ ] (a) <a> < > http://a.b/ * a @ ::: :::{.a}"
    pieces = [*marks.split(), "\n", "\n", "\n\n", " ", "    ", "> ", "- ", "\0", "\r\n"]
    generator = random.Random(0)
    for _ in range(3000):
        text = "".join(generator.choices(pieces, k=14)) + "\n\n# End"
        tokens = JUPYTER.parse(text)
        assert r"\x00" not in repr(tokens), text
        assert "%00" not in repr(tokens), text
        if tokens[-1].type == "heading_close":
            assert tokens[-2].map[0] == text.count("\n"), text
