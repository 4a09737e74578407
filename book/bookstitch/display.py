"""Displays a value as a notebook's cell would, but without a notebook.

A value offers *forms* by mime type, through the methods of IPython's display protocol. Asking for them needs no IPython, which
takes half a second to import, so only a value that can do nothing but display itself (`_ipython_display_`) loads it.
"""

from __future__ import annotations

import json
import re
import sys
from base64 import b64encode
from collections.abc import Callable
from contextlib import redirect_stdout
from dataclasses import dataclass
from html import unescape
from io import BytesIO, StringIO
from pkgutil import get_data
from typing import Any, NamedTuple

from bookstitch.formulas import TYPESET, with_formulas
from bookstitch.markup import Markup, escaped, tag
from bookstitch.messages import translate

HTML = "text/html"
MARKDOWN = "text/markdown"
LATEX = "text/latex"
SVG = "image/svg+xml"
PNG = "image/png"
TEXT = "text/plain"
BITMAPS = (PNG, "image/jpeg", "image/gif", "image/webp")
METHODS = {
    HTML: "_repr_html_",
    MARKDOWN: "_repr_markdown_",
    LATEX: "_repr_latex_",
    SVG: "_repr_svg_",
    PNG: "_repr_png_",
    "image/jpeg": "_repr_jpeg_",
    "application/pdf": "_repr_pdf_",
    "application/json": "_repr_json_",
    "application/javascript": "_repr_javascript_",
}
CODE_SPAN = re.compile(r"(?<!`)(`+)(?!`)(.+?)(?<!`)\1(?!`)", re.DOTALL)  # `static/live/exercise.js` has it too
SCRIPT_MESSAGE = re.compile(r'(?<=\btranslate\()"([^"]*)"')
PIXEL_RATIO = 2  # of a plot, so that it is sharp on a phone and on paper


class Output(NamedTuple):
    """One output, as a notebook stores it."""

    data: dict[str, Any]  # the forms, by mime type; binary ones are in base64
    metadata: dict[str, Any]  # such as a picture's width, by mime type


@dataclass(frozen=True, repr=False)
class Fragment:
    """A piece of a page. A notebook displays its `html`, and ``str()`` gives its `text`."""

    html: str
    """The fragment as HTML, which a notebook or a page displays."""
    text: str
    """The fragment as plain text, which ``str()`` returns."""

    def __repr__(self) -> str:
        return self.text

    def _repr_html_(self) -> str:
        return self.html


def outputs(value: object) -> list[Output]:
    """Return the outputs of a cell that ends with ``value``. A string is shown without quotes, and None is not shown."""
    if value is None:
        return []
    if figure := _matplotlib_figure(value):
        return [_render_figure(figure)]
    output = _offered_output(value)
    if output.data.keys() <= {TEXT} and _display_method(value, "_ipython_display_"):
        displayed_outputs, printed_outputs = _capture_outputs(_display_method(value, "_ipython_display_"))
        return printed_outputs + displayed_outputs
    output.data.setdefault(TEXT, _plain_text(value, output.data))
    return [_with_readable_text(output)]


def outputs_of_call(function: Callable[[], object]) -> list[Output]:
    """Return the outputs of a cell that calls a function: what it displays, its value, and the plots that it leaves open.

    Its printed text counts only if there is nothing else. A plot replaces a plain value, such as the arrays that `hist` returns.
    """
    return_values: list[object] = []
    if "IPython" in sys.modules:
        displayed_outputs, printed_outputs = _capture_outputs(lambda: return_values.append(function()))
    else:
        with redirect_stdout(StringIO()) as stdout:
            return_values.append(function())
        displayed_outputs = []
        printed_outputs = [Output({TEXT: stdout.getvalue()}, {})] if stdout.getvalue() else []
        if printed_outputs and "IPython" in sys.modules:  # it imported `display` only now, which prints if nothing captures it
            if pyplot := sys.modules.get("matplotlib.pyplot"):
                pyplot.close("all")
            return outputs_of_call(function)
    value_outputs = outputs(return_values[0])
    pyplot = sys.modules.get("matplotlib.pyplot")
    if pyplot and all(output.data.keys() == {TEXT} for output in value_outputs):
        value_outputs = [_render_figure(pyplot.figure(figure_number)) for figure_number in pyplot.get_fignums()] or value_outputs
    return (displayed_outputs + value_outputs) or printed_outputs


def _display_method(value: object, name: str) -> Any:
    """Return a method of the protocol, or None. A class has none, and neither has an object that claims to have every attribute."""
    if isinstance(value, type) or hasattr(value, "_ipython_canary_method_should_not_exist_"):
        return None
    method = getattr(value, name, None)
    return method if callable(method) else None


def _offered_output(value: object) -> Output:
    def call_display_method(method_name: str, **arguments: None) -> tuple[Any, Any]:
        """Return the content and the metadata that a display method gives. It may give a pair, or only the content."""
        try:
            method = _display_method(value, method_name)
            result = method(**arguments) if method else None
        except NotImplementedError:
            result = None
        return (result[0], result[1]) if isinstance(result, tuple) else (result, None)

    bundle, bundle_metadata = call_display_method("_repr_mimebundle_", include=None, exclude=None)
    data = dict(bundle or {})
    metadata = dict(bundle_metadata or {})
    for mime_type, method_name in METHODS.items():
        if mime_type not in data:
            data[mime_type], type_metadata = call_display_method(method_name)
            if type_metadata:
                metadata[mime_type] = type_metadata
    content_by_type = {
        mime_type: _storable_content(mime_type, content) for mime_type, content in data.items() if content is not None
    }
    return Output(content_by_type, metadata)


def _storable_content(mime_type: str, content: object) -> object:
    if not isinstance(content, bytes):
        return content
    return content.decode() if mime_type == SVG or mime_type.startswith("text/") else b64encode(content).decode()


def _plain_text(value: object, content_by_type: dict[str, Any]) -> str:
    if not isinstance(value, str) and _display_method(value, "_repr_pretty_"):
        from IPython.lib.pretty import pretty

        return str(pretty(value))  # type: ignore[no-untyped-call]
    if content_by_type or isinstance(value, str):
        return str(value)
    has_default_repr = type(value).__repr__ is object.__repr__
    return str(value) if has_default_repr else repr(value)


def _with_readable_text(output: Output) -> Output:
    """Replace a text such as `<HTML object>` by the words of the markup, for the builders that can show nothing but text."""
    data = output.data
    text = output.data.get(TEXT, "")
    if data.keys() <= {TEXT}:
        return output
    is_unreadable = text == data.get(HTML) or re.fullmatch(r"(<[\w.<>]+ object( at 0x\w+)?>)?", text)
    if not is_unreadable:
        return output
    markup = re.sub(r"(?s)<(script|style)\b.*?</\1>", "", data.get(HTML) or data.get(SVG) or "")
    text_without_tags = unescape(re.sub("<[^>]*>", " ", markup))
    words = " ".join(text_without_tags.split())
    return Output({**data, TEXT: words or translate("(a figure)")}, output.metadata)


def _matplotlib_figure(value: object) -> Any:
    """Return the figure that a value is or belongs to, as axes and Seaborn's grids do, or None."""
    figure_module = sys.modules.get("matplotlib.figure")
    if figure_module is None or _display_method(value, "_repr_png_"):
        return None
    if isinstance(value, list | tuple) and value:  # as `plot` returns
        value = value[0]
    figure = value if isinstance(value, figure_module.Figure) else getattr(value, "figure", None)
    return figure if isinstance(figure, figure_module.Figure) else None


def _render_figure(figure: Any) -> Output:
    """Draw a figure and close it, as the end of a cell does. Otherwise a notebook would show it a second time."""
    picture = BytesIO()
    figure.savefig(picture, format="png", dpi=figure.dpi * PIXEL_RATIO, bbox_inches="tight", metadata={"Software": None})
    if pyplot := sys.modules.get("matplotlib.pyplot"):
        pyplot.close(figure)
    width = int.from_bytes(picture.getvalue()[16:20]) // PIXEL_RATIO  # from the PNG's header
    return Output({PNG: b64encode(picture.getvalue()).decode(), TEXT: repr(figure)}, {PNG: {"width": width}})


def _capture_outputs(function: Callable[[], object]) -> tuple[list[Output], list[Output]]:
    """Call a function, and return what it passes to `display`, and what it prints."""
    from IPython.core.interactiveshell import InteractiveShell
    from IPython.utils.capture import capture_output
    from traitlets.config import Config

    if not InteractiveShell.initialized():
        main_module = sys.modules["__main__"]  # which a new shell replaces
        InteractiveShell.instance(config=Config(HistoryManager={"enabled": False}))
        sys.modules["__main__"] = main_module
    with capture_output(stderr=False) as capture:
        function()
    printed_outputs = [Output({TEXT: capture.stdout}, {})] if capture.stdout else []
    displayed_outputs = []
    for raw_output in capture.outputs:
        data = {mime_type: _storable_content(mime_type, content) for mime_type, content in raw_output.data.items()}
        displayed_outputs.append(_with_readable_text(Output(data, raw_output.metadata)))
    return displayed_outputs, printed_outputs


def as_html(output: Output) -> Markup:
    """Return the best form of an output as HTML that needs no kernel. Raises `TypeError` for a widget and the like."""
    data = output.data
    if HTML in data:
        return Markup(data[HTML])
    if MARKDOWN in data:
        return markdown(data[MARKDOWN])
    if LATEX in data:
        formulas = re.sub(r"(?s)\$\$(.+?)\$\$", r"\\[\1\\]", data[LATEX])  # $$x$$ becomes \[x\]
        formulas = re.sub(r"(?s)(?<!\\)\$(.+?)(?<!\\)\$", r"\\(\1\\)", formulas)  # $x$ becomes \(x\)
        return tag("div", formulas, class_=TYPESET)
    if SVG in data:
        return Markup(re.sub(r"(?s)^.*?(?=<svg)", "", data[SVG], count=1))
    for mime_type in BITMAPS:
        if mime_type in data:
            image_metadata = output.metadata.get(mime_type, {})
            data_url = f"data:{mime_type};base64,{''.join(data[mime_type].split())}"
            return tag("img", src=data_url, alt=image_metadata.get("alt", ""), width=image_metadata.get("width"))
    if unsupported_types := sorted(data.keys() - {TEXT, "application/json"}):
        raise TypeError(f"an output of type {', '.join(unsupported_types)} cannot be shown; display it as HTML, a picture or text")
    return tag("pre", data.get(TEXT, ""))


def markdown(text: str) -> Markup:
    """Return Markdown as HTML. Tags in it stay text. Without markdown-it-py, as in a page, only code and formulas are marked."""
    try:
        from markdown_it import MarkdownIt
    except ImportError:
        return tag("p", with_formulas(text, with_code))
    return with_formulas(text, MarkdownIt("js-default").render)


def with_code(text: str) -> Markup:
    """Return text in which backticks mark code. As in Markdown, two can enclose one, and one without a partner stays text.

    >>> with_code("`a < b` & c")
    '<code>a &lt; b</code> &amp; c'
    """
    leading_text, *span_parts = CODE_SPAN.split(text)  # for each span: its backticks, its code, and the text after it
    spans = zip(span_parts[1::3], span_parts[2::3], strict=True)
    html_pieces = (tag("code", code.strip() if "`" in code else code) + escaped(following_text) for code, following_text in spans)
    return Markup(escaped(leading_text) + "".join(html_pieces))


def asset(name: str) -> Markup:
    """Return a style sheet or a script of `static` as an element, without its indentation and its lines of comment.

    A script's messages are translated here, since a notebook's output has no page to give it a catalogue.
    """
    source = (get_data("bookstitch", f"static/{name}") or b"").decode()
    stripped_lines = map(str.strip, source.splitlines())
    code = "\n".join(line for line in stripped_lines if line and not line.startswith(("//", "/*")))
    if name.endswith(".css"):
        return tag("style", Markup(code))
    code = SCRIPT_MESSAGE.sub(lambda match: _script_literal(translate(match[1])), code)
    return tag("script", Markup(f"//<![CDATA[\n{code}\n//]]>"))  # so that the fragment is well-formed XML too


def _script_literal(text: str) -> str:
    """Return a JavaScript string that can end neither its element nor its CDATA section."""
    return json.dumps(text).replace("<", "\\u003c").replace(">", "\\u003e")
