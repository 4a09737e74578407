"""Exercises: the reader changes a program in the page, and a check says what is still wrong with it.

    ```{exercise} exercises.double
    :name: double
    :title: Exercise 1.1: Twice as much
    Change `double`, so that it doubles.
    ```

takes the folder `exercises/double` of `bookstitch_live`, which holds the program that the reader is given, a solution, and the
check (see `cell`). The page shows all but the check, with the solution folded. The build runs both programs, and puts the
check's verdicts into the page. If scripts are enabled, the reader can also edit and check the program in the page, using
the same Python that plays live figures.

An exercise stops the build if its solution does not pass the check. So does one whose given program passes, or raises an error that
the check does not explain, other than `NotImplementedError`.

sphinx-exercise has a numbered `exercise`, which takes no `:title:`. So in a book with that extension, this option chooses ours.

Limit: the build puts no time limit on a check.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any, ClassVar

from docutils import nodes
from docutils.parsers.rst import directives
from sphinx_exercise.directive import ExerciseDirective

from bookstitch.cell import Verdict
from bookstitch.directives import programs
from bookstitch.directives.live import Running
from bookstitch.display import with_code
from bookstitch.markup import Markup, tag
from bookstitch.messages import catalog, translate
from bookstitch.notebooks.discovery import read_code
from bookstitch.privacy.leaks import find_leak
from bookstitch.rendering.directive_cache import cached_call
from bookstitch.stitching.build_state import page_of


class Exercise(Running):
    """The `exercise` directive."""

    required_options = ("name", "title")
    option_spec: ClassVar[dict[str, Any] | None] = dict.fromkeys(required_options, directives.unchanged_required)

    def make_nodes(self) -> list[nodes.Node]:
        settings, folder = self.check_and_watch()
        element_id = self.claim_name(page_of(self.env).exercises)
        start_source, solution_source = start_and_solution(self.arguments[0], folder)
        start_verdict, solution_verdict = (Verdict(*fields) for fields in self.verdicts(start_source, solution_source, folder))
        verdict_text = start_verdict.said + start_verdict.printed + solution_verdict.said + solution_verdict.printed
        if leak := find_leak(verdict_text, settings.root, settings.leaks):
            raise ValueError(f"it shows {leak}")
        box = nodes.container(classes=["exercise"], ids=[element_id])
        box += nodes.raw("", tag("p", self.options["title"], class_="live-title"), format="html")
        box += nodes.raw("", f"{self.options['title']}\n", format="text")
        box += self.content_node()
        data_attributes = {"data_exercise": self.arguments[0], "data_size": self.describe_download_size()}
        box += wrap_in_html(tag("div", MIDDLE, class_="exercise-given", **data_attributes), code_block(start_source))
        objection_html = verdict_html(translate("The check says:"), start_verdict)
        box += nodes.raw("", tag("div", objection_html, class_="exercise-said"), format="html")
        has_reason = solution_verdict.said or solution_verdict.printed
        reason_html = verdict_html(translate("Why it passes:"), solution_verdict) if has_reason else ""
        solution_details = tag("details", tag("summary", translate("A solution")), MIDDLE, reason_html, class_="exercise-solution")
        box += wrap_in_html(solution_details, code_block(solution_source))
        return [box]

    def verdicts(self, start_source: str, solution_source: str, folder: Path) -> Any:
        """Run the check on both programs. A verdict may have words of bookstitch's own, so it depends on the catalogue."""
        arguments = (self.arguments[0], start_source, solution_source)
        if translations := catalog():
            return cached_call(self, "exercise", f"{programs.__name__}.tried_in_language", translations, *arguments, folder=folder)
        return cached_call(self, "exercise", f"{programs.__name__}.tried", *arguments, folder=folder)


class ExerciseOfEitherKind(ExerciseDirective):  # type: ignore[misc]
    """The `exercise` directive of a book that has sphinx-exercise."""

    option_spec: ClassVar[dict[str, Any]] = ExerciseDirective.option_spec | Exercise.option_spec

    def run(self) -> Any:
        if "title" not in self.options:
            self.options.setdefault("label", self.options.get("name", ""))  # as in Jupyter Book 2
            return super().run()
        if not self.arguments:
            raise self.error("an exercise with :title: runs in the browser, and needs its folder's name after the directive's")
        position = (self.lineno, self.content_offset, self.block_text)
        return Exercise(self.name, self.arguments, self.options, self.content, *position, self.state, self.state_machine).run()


def start_and_solution(exercise: str, folder: Path) -> list[str]:
    """Read the starting program and the solution."""
    exercise_folder = folder.joinpath(*exercise.split("."))
    return [read_code(exercise_folder, name) for name in ("start.py", "solution.py")]


MIDDLE = Markup("<!-- -->")
"""A placeholder for a node inside markup."""


def wrap_in_html(html: Markup, node: nodes.Node) -> list[nodes.Node]:
    opening_html, _, closing_html = html.partition(MIDDLE)
    return [nodes.raw("", opening_html, format="html"), node, nodes.raw("", closing_html, format="html")]


def code_block(source: str) -> nodes.Node:
    return nodes.literal_block(source, source, language="python")


def verdict_html(label: str, verdict: Verdict) -> Markup:
    """Return what the check says, with `backticks` as code, and what the program printed; `exercise.js` does the same."""
    output_html = tag("pre", verdict.printed, tabindex=0, aria_label=translate("What the code printed")) if verdict.printed else ""
    return Markup(tag("p", tag("b", f"{label} "), with_code(verdict.said)) + output_html)
