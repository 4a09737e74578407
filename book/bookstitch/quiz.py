"""Quizzes: the reader chooses an answer, and is told why it is right or wrong.

A quiz is written in Markdown, the same in a cell (`quiz`) as in a page (`directives.quiz`): the question, then a task list with the
right answers ticked. An item's first paragraph is the answer, and the rest explains it. `static/quiz.js` makes the answers
clickable, and takes the explanations from the *key*, which is also what paper and a page without scripts show.
"""

from __future__ import annotations

import os
import re
import subprocess
import sys
import tempfile
import traceback
from collections.abc import Iterator, Sequence
from contextlib import redirect_stdout
from dataclasses import dataclass
from hashlib import sha256
from io import StringIO
from pathlib import Path
from string import ascii_uppercase
from textwrap import dedent
from typing import NamedTuple

from bookstitch.display import Fragment, asset, markdown
from bookstitch.markup import Markup, tag
from bookstitch.messages import translate

ITEM = re.compile(r"[-*+] \[([ xX]?)\](?: +|$)")
FENCE = re.compile(r" *(`{3,}(?!.*`)|~{3,}) *(.*)")
PYTHON = re.compile(r"(\{code(-block)?\} +)?(python3?|py)")
TIMEOUT_S = 60
SHOWN_CHARS_MAX = 300  # of a program's output, in a message


class BadQuiz(ValueError):
    """A quiz is malformed, or its answer is false. `line` counts from 0 in its text, and is None if no one line is to blame."""

    def __init__(self, message: str, line: int | None = None) -> None:
        super().__init__(message)
        self.line = line


class Passage(NamedTuple):
    """Some Markdown, and the line of the quiz at which it starts."""

    text: str
    line: int


class Answer(NamedTuple):
    letter: str
    is_right: bool
    words: Passage
    why: Passage


class Run(NamedTuple):
    """The outcome of running a program."""

    printed: str
    error: str  # the exception that ended it, as in "KeyError: 'a'", or an empty string


@dataclass(frozen=True)
class Quiz:
    """A well-formed quiz."""

    question: Passage
    answers: tuple[Answer, ...]

    @property
    def right(self) -> Answer:
        """The first right answer."""
        return next(answer for answer in self.answers if answer.is_right)

    @property
    def right_letters(self) -> str:
        return "".join(answer.letter for answer in self.answers if answer.is_right)

    @property
    def hint(self) -> str:
        """The line below the question. It is empty if there is only one right answer."""
        return translate("Choose all that apply.") if len(self.right_letters) > 1 else ""

    @property
    def solution(self) -> str:
        return solution(self.right_letters)

    def controls(self) -> Markup:
        """The element that brings the quiz to life. Its mark is kept under a hash, so a changed question counts as unanswered."""
        content = ascii([self.question.text, *(answer.words.text for answer in self.answers), self.right_letters])
        element_name = "bookstitch-multiple-quiz" if len(self.right_letters) > 1 else "bookstitch-quiz"
        return tag(element_name, data_quiz=sha256(content.encode()).hexdigest()[:12], data_right=self.right_letters)

    def program(self) -> str:
        """Return the program whose output the reader predicts. Raises `BadQuiz`."""
        programs = [code for language, code in _code_blocks(self.question.text) if PYTHON.fullmatch(language)]
        if len(programs) != 1:
            raise BadQuiz(f"to predict what a program prints, the question needs one ```python block; it has {len(programs)}")
        return programs[0]

    def verify(self, run: Run) -> None:
        """Raise `BadQuiz` unless each ticked answer, and no other, is what the program did."""
        # An answer may name the exception with or without its module, and with or without its message.
        full_name, colon, message = run.error.partition(":")
        _, _, short_name = full_name.rpartition(".")
        error_lines = [full_name, run.error, short_name, short_name + colon + message]
        output = run.printed.removesuffix("\n")
        true_predictions = {_tidy(f"{output}\n{error_line}") for error_line in error_lines}
        true_answers = [answer for answer in self.answers if _predicted_output(answer.words.text) in true_predictions]
        behaviour = f"prints {repr(output[:SHOWN_CHARS_MAX]) if output else 'nothing'}"
        if run.error:
            behaviour += f" and raises {run.error}"
        for answer in self.answers:
            if answer.is_right and answer not in true_answers:
                hint = f", which is answer {true_answers[0].letter}" if true_answers else ""
                prediction = _predicted_output(answer.words.text)
                raise BadQuiz(f"the ticked answer is {prediction!r}, but the program {behaviour}{hint}", answer.words.line)
        for answer in true_answers:
            if not answer.is_right:
                raise BadQuiz(f"answer {answer.letter} is right too: the program {behaviour}", answer.words.line)


def solution(letters: Sequence[str]) -> str:
    """Name the right answers.

    >>> solution("ACD")
    'The answers are A, C and D.'
    """
    *earlier_letters, last_letter = letters
    if not earlier_letters:
        return translate("The answer is {letter}.", letter=last_letter)
    return translate("The answers are {letters} and {last}.", letters=", ".join(earlier_letters), last=last_letter)


def quiz(text: str, *, predict: bool = False) -> Fragment:
    """Return a quiz for a cell to display. ``text`` is what the `quiz` directive would hold; it may be indented.

    With ``predict``, the question's Python block is run, and the ticked answer must be what it prints. Raises `ValueError` if it is
    not, or if the quiz is malformed.

    >>> from bookstitch.quiz import quiz
    >>> print(quiz('''
    ...     Which is prime?
    ...     - [x] 7
    ...     - [ ] 9
    ...
    ...       It is 3 times 3.
    ... '''))
    Which is prime?
    A. 7
    B. 9
    """
    parsed_quiz = parse(dedent(text).splitlines())
    if predict:
        parsed_quiz.verify(run(parsed_quiz.program()))
    answer_list = tag(
        "ol", *(tag("li", markdown(answer.words.text)) for answer in parsed_quiz.answers), class_="quiz-answers", type="A"
    )
    reason_list = tag("ol", *(tag("li", markdown(answer.why.text)) for answer in parsed_quiz.answers), type="A")
    answer_key = tag("div", tag("p", parsed_quiz.solution), reason_list, class_="quiz-key")
    box = tag(
        "div",
        asset("quiz.css"),
        tag("p", translate("Question"), class_="quiz-title"),
        tag("div", markdown(parsed_quiz.question.text), class_="quiz-question"),
        tag("p", parsed_quiz.hint, class_="quiz-hint") if parsed_quiz.hint else "",
        answer_list,
        parsed_quiz.controls(),
        tag("details", tag("summary", translate("The answer")), answer_key, class_="quiz-keys"),
        asset("quiz.js"),
        class_="quiz mathjax_ignore",  # two prices are not a formula
        data_lm_suppress_shortcuts="true",  # JupyterLab leaves Enter and the space bar to the buttons
    )
    text_lines = [
        parsed_quiz.question.text,
        parsed_quiz.hint,
        *(f"{answer.letter}. {answer.words.text}" for answer in parsed_quiz.answers),
    ]
    return Fragment(str(box), "\n".join(filter(None, text_lines)))


def parse(lines: Sequence[str]) -> Quiz:
    """Read a quiz. Raises `BadQuiz`."""
    answer_starts = [index for index, is_code in enumerate(_code_flags(lines)) if not is_code and ITEM.match(lines[index])]
    if not 2 <= len(answer_starts) <= len(ascii_uppercase):
        advice = "each begins with `- [ ]`, or `- [x]` if it is right. Around a code block, the quiz needs a longer fence"
        raise BadQuiz(f"a quiz needs 2 to {len(ascii_uppercase)} answers, and this has {len(answer_starts)}; {advice}")
    question = _passage(lines[: answer_starts[0]], 0)
    if not question.text:
        raise BadQuiz("the question is missing; write it above the answers")
    answer_ends = [*answer_starts[1:], len(lines)]
    spans = zip(ascii_uppercase, answer_starts, answer_ends, strict=False)
    answers = tuple(_parse_answer(letter, lines[start:end], start) for letter, start, end in spans)
    if not any(answer.is_right for answer in answers):
        raise BadQuiz("no answer is ticked; begin each right answer with `- [x]`", answer_starts[0])
    letter_by_text: dict[str, str] = {}
    for answer in answers:
        if not answer.why.text:
            remedy = "write it below the answer, indented, after a blank line"
            raise BadQuiz(f"the wrong answer {answer.letter} has no explanation; {remedy}", answer.words.line)
        first_letter = letter_by_text.setdefault(answer.words.text, answer.letter)
        if first_letter != answer.letter:
            raise BadQuiz(f"answer {answer.letter} is the same as answer {first_letter}", answer.words.line)
    return Quiz(question, answers)


def _parse_answer(letter: str, lines: Sequence[str], first_line: int) -> Answer:
    checkbox = ITEM.match(lines[0])
    assert checkbox is not None
    for line_index, line in enumerate(lines[1:], first_line + 1):
        if line[:1].strip():
            raise BadQuiz(f"this line follows answer {letter}, so it must be indented, or begin another answer", line_index)
    body = [lines[0][checkbox.end() :], *dedent("\n".join(lines[1:])).split("\n")]
    blank_line_indexes = (
        index for index, is_code in enumerate(_code_flags(body)) if index and not is_code and not body[index].strip()
    )
    wording_end = next(blank_line_indexes, len(body))
    wording = _passage(body[:wording_end], first_line)
    explanation = _passage(body[wording_end:], first_line + wording_end)
    if not wording.text:
        raise BadQuiz(f"answer {letter} is empty", first_line)
    is_right = checkbox[1].lower() == "x"
    explanation_text = dedent(explanation.text)
    if is_right and not explanation_text:
        explanation_text = translate("Right.")
    return Answer(letter, is_right, wording, Passage(explanation_text, explanation.line))


def _passage(lines: Sequence[str], first_line: int) -> Passage:
    leading_blanks = next((index for index, line in enumerate(lines) if line.strip()), 0)
    return Passage("\n".join(lines[leading_blanks:]).rstrip(), first_line + leading_blanks)


def _code_flags(lines: Sequence[str]) -> Iterator[bool]:
    """Yield for each line whether it is inside a fenced block, or closes one."""
    open_fence = ""
    for line in lines:
        yield bool(open_fence)
        if not open_fence and ITEM.match(line):  # an answer may begin with a fence
            line = ITEM.sub("", line, count=1)
        fence_match = FENCE.fullmatch(line)
        if not fence_match:
            continue
        fence, language = fence_match.groups()
        if not open_fence:
            open_fence = fence
        elif fence.startswith(open_fence) and not language:
            open_fence = ""


def _code_blocks(text: str) -> Iterator[tuple[str, str]]:
    """Yield the language and the code of each fenced block."""
    for block in re.finditer(r"(?ms)^ *(`{3,}|~{3,}) *([^`\n]*?) *\n(.*?)^ *\1[`~]* *$", text):
        _fence, language, code = block.groups()
        if language.startswith("{"):  # a directive, which may begin with options
            code = re.sub(r"\A(:[\w-]+:.*\n)+", "", code)
        yield language, dedent(code)


def _predicted_output(answer: str) -> str:
    """Return the output that an answer stands for: its code if it is all code, and else its words."""
    if FENCE.match(answer):
        return _tidy(next((code for _, code in _code_blocks(answer)), answer))
    if code_span := re.fullmatch(r"(`+) ?(.+?) ?\1\.?", answer):
        return _tidy(code_span[2])
    return "" if answer.casefold().removesuffix(".") == "nothing" else _tidy(answer)


def _tidy(output: str) -> str:
    """Drop the white space that a reader cannot see."""
    return "\n".join(line.rstrip() for line in output.splitlines()).strip("\n")


def run(program: str, *import_folders: str, timeout_s: float = TIMEOUT_S) -> Run:
    """Run a program as a script in an empty folder. It can import from ``import_folders``, and whatever this process can.

    Raises `BadQuiz` if it hangs, or fails without an exception.
    """
    if sys.platform == "emscripten":
        return _run_in_this_process(program)
    own_import_path = [str(Path(entry).absolute()) for entry in sys.path]
    import_path = filter(None, [*import_folders, os.environ.get("PYTHONPATH"), *own_import_path])
    env_variables = {**os.environ, "PYTHONPATH": os.pathsep.join(import_path), "PYTHONUTF8": "1", "PYTHON_COLORS": "0"}
    with tempfile.TemporaryDirectory() as work_folder:
        Path(work_folder, "__main__.py").write_text(program, "utf8")
        try:
            command = [sys.executable, "__main__.py"]
            process = subprocess.run(command, cwd=work_folder, env=env_variables, input=b"", capture_output=True, timeout=timeout_s)
        except subprocess.TimeoutExpired:
            raise BadQuiz(f"the program did not end within {timeout_s:g} s") from None
    stdout = process.stdout.decode(errors="replace").replace(os.linesep, "\n")
    if process.returncode == 0:
        return Run(stdout, "")
    stderr = process.stderr.decode(errors="replace")
    error_lines = re.findall(r'(?m)^ +File ".*\n(?: .*\n)*(\S.*)', stderr)  # the line after each traceback
    if not error_lines:
        stderr_tail = stderr.strip()[-SHOWN_CHARS_MAX:]
        raise BadQuiz(f"the program ended with status {process.returncode}: {stderr_tail}".removesuffix(": "))
    return Run(stdout, error_lines[-1].strip())


def _run_in_this_process(program: str) -> Run:
    """A browser has no processes."""
    with redirect_stdout(StringIO()) as stdout:
        try:
            exec(program, {"__name__": "__main__"})
        except Exception as error:
            lines = traceback.format_exception_only(error)
            error_text = next(line for line in lines if line[0] != " ")  # a `SyntaxError` begins with its location, indented
            error_line, _, _ = error_text.partition("\n")
            return Run(stdout.getvalue(), error_line)
    return Run(stdout.getvalue(), "")
