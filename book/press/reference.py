"""The API reference: two directives that put docstrings into a page.

    ```{api} durable.RetryPolicy
    :hide: delay_s next_delay_s
    print(durable.RetryPolicy(jitter=0).delays(4))
    ```

shows the entry of each name that it is given. The content is an example: the build puts `import durable` before it, runs it in an
empty folder, and shows what it printed. `:hide:` names members that are not public, and `:only:` those that are. `:inherited:`
adds the members of the bases. `:received:` leaves out the constructor, for a class whose objects only the library makes.

    ```{public-names}
    durable
    durable.testing
    ```

lists every name that these modules offer. The build stops if one of them has no entry, or if an entry has no docstring.
"""

from __future__ import annotations

import inspect
import re
import textwrap
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, ClassVar

from bookstitch.directives.terminal import TerminalError, parse, run_session
from bookstitch.problems import BookError
from bookstitch.rendering.directive_cache import cached, depend_on
from bookstitch.sphinx_engine.extension import stop_on_book_error
from bookstitch.stitching.build_state import Watched, build_of, page_of
from docutils import nodes
from docutils.parsers.rst import directives
from sphinx.application import Sphinx
from sphinx.environment import BuildEnvironment
from sphinx.ext.napoleon.docstring import GoogleDocstring
from sphinx.util.docutils import SphinxDirective

from press.docstrings import Entry, entry_of, module_text, origin, public_names, resolve

INDENTED_BLOCK = re.compile(r"(?m)^(\S.*)(?<!::)\n\n(?=    \S)")
"""Docstrings set code off by indenting it. reStructuredText wants `::` before such a block."""


def depend_on_sources(env: BuildEnvironment) -> None:
    """Have the current page read again when the library changes."""
    for source in build_of(env).settings.sources:
        depend_on(env, Watched(source))


class FromSource(SphinxDirective):
    """A directive whose page shows a part of the library."""

    def note_origins(self, key: str, names: Iterable[str]) -> None:
        """Keep where each name is defined. Otherwise every build would have to import the whole library to find out."""
        self.env.metadata[self.env.docname].setdefault(key, {}).update({name: origin(name) for name in names})

    def complain(self, problem: str) -> None:
        page_of(self.env).problems.append(f"{self.env.docname}.md:{self.lineno}: {problem}")


class Api(FromSource):
    """The `api` directive."""

    required_arguments = 1
    final_argument_whitespace = True
    has_content = True
    option_spec: ClassVar[dict[str, Any] | None] = {
        "hide": str.split, "only": lambda given: (given or "").split(), "inherited": directives.flag, "received": directives.flag,
    }  # fmt: skip

    def run(self) -> list[nodes.Node]:
        depend_on_sources(self.env)
        try:
            *names, last = self.arguments[0].split()
            text = "".join(self.described(name, "") for name in names) + self.described(last, self.example())
        except (TerminalError, ImportError) as error:
            self.complain(str(error))
            return []
        return self.parse_text_to_nodes(f"~~~~~~~~{{eval-rst}}\n{text}\n~~~~~~~~")

    def described(self, name: str, example: str) -> str:
        """Return the entry of a name as reStructuredText."""
        if inspect.ismodule(resolve(name)):
            return f".. py:module:: {name}\n\n{restructured(module_text(name))}\n\n"
        self.note_origins("entries", [name])
        entry = entry_of(name, inherited="inherited" in self.options)
        there = {member.name for member in entry.members}
        for unknown in sorted({*self.options.get("hide", ()), *self.options.get("only", ())} - there):
            self.complain(f"{name} has no member {unknown}")
        shown = set(self.options.get("only", there)) - set(self.options.get("hide", ()))
        entry.members = [member for member in entry.members if member.name in shown]
        if "received" in self.options:
            entry.signature = ""
        for each in (entry, *entry.members):
            if not each.text and each.kind != "attribute":
                self.complain(f"{name}{f'.{each.name}' * (each is not entry)} has no docstring")
        return f".. py:currentmodule:: {name.rpartition('.')[0]}\n\n{directive(entry, example)}"

    def example(self) -> str:
        """Run the content, and return it with its output as reStructuredText. Raises `TerminalError`."""
        build = build_of(self.env)
        if not self.content or build.dry:
            return ""
        program = with_import(list(self.content))

        def run(log: Path) -> str:
            (folder := log.with_name("example")).mkdir()
            (folder / "example.py").write_text(f"{program}\n", "utf8")
            return run_session(parse(["python example.py"]), folder, build.settings, log).partition("\n")[2]

        printed = cached(self, "example", program, run, None)
        if not printed:
            raise TerminalError("the example prints nothing")
        return f".. code-block:: python\n\n{indented(program)}\n\n.. code-block:: text\n   :class: terminal\n\n{indented(printed)}"


def with_import(lines: list[str]) -> str:
    """Return an example as a whole program: `import durable` joins its other imports, or stands apart if it has none."""
    gap = [] if lines[0].startswith(("import ", "from ")) else [""]
    return "\n".join(["import durable", *gap, *lines])


def directive(entry: Entry, example: str = "") -> str:
    options = "".join(f"   :{name}: {value}\n" for name, value in entry.options.items())
    body = "\n\n".join([restructured(entry.text), example, *map(directive, entry.members)])
    return f".. py:{entry.kind}:: {entry.name}{entry.signature}\n{options}\n{indented(body)}\n\n"


def restructured(docstring: str) -> str:
    return str(GoogleDocstring(INDENTED_BLOCK.sub(r"\1\n\n::\n\n", docstring)))


def indented(text: str) -> str:
    return textwrap.indent(text, "   ")


class PublicNames(FromSource):
    """The `public-names` directive. `api_links` turns the names into links."""

    has_content = True

    def run(self) -> list[nodes.Node]:
        depend_on_sources(self.env)
        listing = nodes.definition_list(classes=["api-index"])
        for module in self.content:
            names = nodes.paragraph()
            for name in public_names(module):
                names += [nodes.literal(text=name.rpartition(".")[2], api=name), nodes.Text(" ")]
            listing += nodes.definition_list_item("", nodes.term("", "", nodes.literal(text=module)), nodes.definition("", names))
        self.note_origins("public", (name for module in self.content for name in public_names(module)))
        return [listing]


@stop_on_book_error()
def on_check_consistency(_app: Sphinx, env: BuildEnvironment) -> None:
    if problems := list(unlisted(env)):
        raise BookError(problems)


def unlisted(env: BuildEnvironment) -> Iterator[str]:
    """Yield a problem for each public name that has no entry."""
    described = set(origins(env, "entries").values())
    for page, notes in env.metadata.items():
        for name, defined in notes.get("public", {}).items():
            if defined not in described:
                yield f"{page}.md: {name} is public, but has no entry; add ```{{api}} {name}``` to a page of the reference"


def origins(env: BuildEnvironment, key: str) -> dict[str, str]:
    """Return where each name is defined: of the "entries" of the reference, or of the names that are "public"."""
    return dict(sorted(pair for notes in env.metadata.values() for pair in notes.get(key, {}).items()))
