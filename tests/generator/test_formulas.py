"""Formulas in the Markdown that bookstitch renders itself: cell quizzes, captions of steps, and Markdown outputs."""

from __future__ import annotations

import re
import sys
from html import unescape

import pytest
from bookstitch.display import markdown
from bookstitch.quiz import quiz
from bookstitch.steps import steps
from hypothesis import given, settings
from hypothesis import strategies as st

MATRIX = r"\begin{pmatrix}1\\2\end{pmatrix}"


def formulas(html):
    return [unescape(tex) for tex in re.findall(r'(?s)<span class="math mathjax_process">(.*?)</span>', html)]


@pytest.fixture(params=["markdown", "markdown in a page", "caption", "quiz"])
def render(request, monkeypatch):
    if request.param == "markdown in a page":
        monkeypatch.setitem(sys.modules, "markdown_it", None)
    renderers = {"caption": lambda text: steps([(1, text)]).html, "quiz": lambda text: quiz(f"{text}\n- [x] a\n- [x] b").html}
    return renderers.get(request.param, markdown)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("$a*b*c$ and $x_1 + y_1$", [r"\(a*b*c\)", r"\(x_1 + y_1\)"]),
        (f"${MATRIX}$", [rf"\({MATRIX}\)"]),
        (f"So\n{MATRIX}", [MATRIX]),
        ("$$\na\n- b\n$$", ["\\[\na\n- b\n\\]"]),
        ("> $$a\n> +b$$", ["\\[a\n +b\\]"]),
        ("the $n$th of $x-1<y$", [r"\(n\)", r"\(x-1<y\)"]),
        (r"$\$5 \{a\}$", [r"\(\$5 \{a\}\)"]),
        ("$</span><img>$", [r"\(</span><img>\)"]),
        ("`$a$` costs $5, not $6, and `$b`", []),
        (r"$5-$6, \$x\$, $HOME/$USER", []),
        ("$a\n\nb$", []),
        ("from 5$-10$, or 5$/kg and 6$/kg (7$), in US$, CA$. Or AU$", []),
        ("$PATH=$HOME, $a.$b and ${c}${d}", []),
        (r"90$^\circ$, 2$\pi$, $.5$, $x^+$ and $f'$s", [r"\(^\circ\)", r"\(\pi\)", r"\(.5\)", r"\(x^+\)", r"\(f'\)"]),
    ],
)
def test_only_formulas_are_marked_as_math_and_their_source_is_kept(render, text, expected):
    assert formulas(render(text)) == expected


@pytest.mark.parametrize(
    ("text", "html"),
    [
        ("    echo $a$b \\$", "<code>echo $a$b \\$\n</code>"),
        ("~~~\n$a<b$\n~~~", "<code>$a&lt;b$\n</code>"),
        ("[a](/$b$c)", '<a href="/$b$c">a</a>'),
        ('![$"x$](a.png)', 'alt="$&quot;x$"'),
        ("| $|x|$ |\n|---|", r'<th><span class="math mathjax_process">\(|x|\)</span></th>'),
        ("a lone ` and\n\n$x$ `b`", r"\(x\)</span> <code>b"),
        ("**$x$** \\$", r"\(x\)</span></strong> $"),
    ],
)
def test_dollars_leave_the_markdown_around_them_whole(text, html):
    assert html in markdown(text)


@settings(max_examples=300, derandomize=True, deadline=None)
@given(st.lists(st.sampled_from(["$", "$$", "x", "`", "```", "\\", "\n", "\n\n", "    ", "[", "](", ")", "*", "<b>", "&"])))
def test_no_placeholder_and_no_tag_reaches_a_page(pieces):
    html = markdown("".join(pieces))
    assert "F" not in re.sub("%..", "", html)
    assert "<b>" not in html
