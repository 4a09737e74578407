"""The `quiz` directive: a question, and a task list of answers with the right ones ticked.

    ```{quiz}
    Which number is prime?

    - [x] 7
    - [ ] 9

      It is 3 times 3.
    ```

Each wrong answer needs an explanation, and a right one may have one. With `:predict:`, the build runs the question's Python block,
and stops unless each ticked answer, and no other, is what it prints. The program may import from `bookstitch_sources`, and from a
`:folder:`. `:name:` is a label for links, and `:class:` adds CSS classes.

The questions of a page are numbered, and their answers are collected at its end, for paper and for a browser without scripts.
"""

from __future__ import annotations

from collections import defaultdict
from pathlib import Path
from textwrap import shorten
from typing import Any, ClassVar

from docutils import nodes
from docutils.parsers.rst import directives, states
from docutils.statemachine import StringList
from sphinx.transforms import SphinxTransform
from sphinx.util.docutils import SphinxDirective

from bookstitch import quiz
from bookstitch.caching.fingerprints import digest
from bookstitch.display import asset
from bookstitch.markup import escaped
from bookstitch.messages import translate
from bookstitch.quiz import BadQuiz, Passage, Run
from bookstitch.raw_html import balance_tags
from bookstitch.rendering.directive_cache import Failed, cached_call
from bookstitch.stitching.build_state import build_of, page_of, source_location

OPTIONS = ("predict", "folder", "name", "class")


class Quiz(SphinxDirective):
    """The `quiz` directive. It leaves the key inside the quiz, for `CollectKeys` to move."""

    has_content = True
    # Anything is accepted here and checked in `check_options`: Sphinx would only warn, and leave the answer unchecked.
    option_spec: ClassVar[dict[str, Any] | None] = defaultdict(lambda: directives.unchanged, name=directives.unchanged)

    def run(self) -> list[nodes.Node]:
        page_file, line_number = self.get_source_info()
        try:
            self.check_options()
            parsed_quiz = quiz.parse(list(self.content))
            if "predict" in self.options:
                self.verify(parsed_quiz)
            return [self.box(parsed_quiz)]
        except BadQuiz as error:
            if error.line is not None:  # MyST counts the content's offset from the directive, and docutils from the top of the file
                offset_base = 0 if isinstance(self.state, states.RSTState) else line_number
                line_number = offset_base + self.content_offset + error.line + 1
            location = source_location(build_of(self.env).settings, page_file, line_number)
            page_of(self.env).problems.append(f"{location}: quiz: {error}")
            return []

    @property
    def folder(self) -> Path | None:
        if "folder" not in self.options:
            return None
        page_file, _ = self.get_source_info()
        return Path(page_file).parent.joinpath(self.options["folder"]).resolve()

    def check_options(self) -> None:
        for name, value in self.options.items():
            if name not in OPTIONS:
                raise BadQuiz(f"there is no option :{name}:; there are {', '.join(OPTIONS)}")
            needs_value = name != "predict"
            if bool(value) != needs_value:
                raise BadQuiz(f":{name}: {'takes no' if value else 'needs a'} value")
        if self.folder and "predict" not in self.options:
            raise BadQuiz(":folder: is for the program of a quiz with :predict:")
        if self.folder and not self.folder.is_dir():
            raise BadQuiz(f"there is no folder {self.options['folder']}")

    def verify(self, parsed_quiz: quiz.Quiz) -> None:
        program = parsed_quiz.program()
        if not build_of(self.env).dry:
            try:
                run_fields = cached_call(self, "quiz", f"{quiz.__name__}.run", program, folder=self.folder)
                parsed_quiz.verify(Run(*run_fields))
            except Failed as error:
                raise BadQuiz(str(error).removeprefix(f"{BadQuiz.__name__}: ")) from error

    def box(self, parsed_quiz: quiz.Quiz) -> nodes.Element:
        answer_list = lettered_list(classes=["quiz-answers"])
        reason_list = lettered_list()
        for answer in parsed_quiz.answers:
            answer_list += self.parse_into(answer.words, nodes.list_item())
            reason_list += self.parse_into(answer.why, nodes.list_item())
        box = nodes.container(classes=["quiz", *self.options.get("class", "").split()], bookstitch_quiz=True)
        box += self.parse_into(parsed_quiz.question, nodes.container(classes=["quiz-question"]))
        if parsed_quiz.hint:
            box += nodes.paragraph("", parsed_quiz.hint, classes=["quiz-hint"])
        box += [answer_list, html_node(parsed_quiz.controls())]
        box += nodes.container("", nodes.paragraph("", parsed_quiz.solution), reason_list, classes=["quiz-key"])
        self.set_source_info(box)
        self.add_name(box)
        return box

    def parse_into(self, passage: Passage, parent: nodes.Element) -> nodes.Element:
        page_file, _ = self.get_source_info()
        lines = StringList(passage.text.splitlines(), source=page_file)
        self.state.nested_parse(lines, self.content_offset + passage.line, parent)
        tags = [raw.astext() for raw in parent.findall(nodes.raw) if raw.get("format") == "html"]
        if balance_tags("".join(tags)) != "".join(tags):  # a browser would move the next answers into the open element
            remedy = "to show a tag as text, put it in backticks"
            raise BadQuiz(f"the HTML tags {shorten(' '.join(tags), 80)} do not pair up; {remedy}", passage.line)
        return parent


class CollectKeys(SphinxTransform):
    """Number the quizzes of a page, and move their keys to its end."""

    default_priority = 95  # after `StitchDemos`, which may bring more quizzes

    def apply(self, **_: Any) -> None:
        quiz_boxes = [box for box in self.document.findall(nodes.container) if box.get("bookstitch_quiz")]
        if not quiz_boxes:
            return
        heading = nodes.rubric("", translate("Answers"))
        answers_section = nodes.container("", nodes.raw("", r"\clearpage", format="latex"), heading, classes=["quiz-keys"])
        for question_number, box in enumerate(quiz_boxes, 1):
            title = translate("Question {number}", number=question_number) if len(quiz_boxes) > 1 else translate("Question")
            answer_key: Any = box.pop()
            key_id = f"answer-{digest(self.env.docname)[:6]}-{question_number}"  # some builders join all pages into one
            answer_key["ids"] = [key_id]
            self.document.ids[key_id] = answer_key
            solution_paragraph = answer_key[0]
            solution_paragraph.insert(0, nodes.strong("", f"{title}."))
            solution_paragraph.insert(1, nodes.Text(" "))
            link = nodes.reference("", translate("See the answers at the end."), refid=key_id)
            box.insert(0, nodes.paragraph("", title, classes=["quiz-title"]))
            box += nodes.paragraph("", "", link, classes=["quiz-pointer"])
            answers_section += [html_node(f"<details><summary>{escaped(title)}</summary>"), answer_key, html_node("</details>")]
        sections = [child for child in self.document.children if isinstance(child, nodes.section)]
        last_section = sections[-1] if sections else self.document
        last_section.extend([answers_section, html_node(asset("quiz.css") + asset("quiz.js"))])


def lettered_list(**attributes: Any) -> nodes.Element:
    return nodes.enumerated_list(enumtype="upperalpha", prefix="", suffix=".", **attributes)


def html_node(markup: str) -> nodes.Element:
    return nodes.raw("", str(markup), format="html")
