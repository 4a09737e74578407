"""Reads nbgrader's marks: the metadata of a cell, and the regions of solutions, hidden tests and mark schemes in its text.

The result is that of `nbgrader generate_assignment` with its default stubs. A region also counts in a cell without the metadata,
which nbgrader would refuse. The usual delimiters count beside the course's own (`nbgrader_config`).

If Markdown has regions only in its listings, each listing is read like a code cell. The prose may then mention the marks.
"""

from __future__ import annotations

import hashlib
import re
from typing import Any

from bookstitch.assignments import otter_marks
from bookstitch.assignments.regions import (
    Delimiters,
    Passage,
    PublicCell,
    code_before_mark,
    mark_in_comment,
    passages_of,
    replace_regions,
    source_of,
)
from bookstitch.messages import translate

COMMENT_START = r"^(?:[ \t>]*>[ \t]*(?=[#%/]))?[ \t#%/*=<!;-]*"  # it may follow the sign of a block quote
MARK = r"(BEGIN|END) (SOLUTION|HIDDEN TESTS?|MARK SCHEME)\b"
QUOTING_LANGUAGES = ("text", "markdown", "md")  # a lesson about grading shows the marks in such listings
STUB = re.compile(r"# YOUR CODE HERE\s+raise NotImplementedError(\(\))?")
SIGNATURE = re.compile(r'^ *(?:def|class) .*:[ \t\r]*$(?:\s*"""(?s:.*?)""")?', re.MULTILINE)  # with its docstring
CODE_STUBS = {  # by the kernel's language; the comment's words fill the braces
    "python": "# {}\nraise NotImplementedError()",
    "r": "# {}\nfail()",
    **dict.fromkeys(("matlab", "octave"), "% {}"),
    **dict.fromkeys(("java", "javascript", "c", "c++", "rust", "scala"), "// {}"),
    "sql": "-- {}",
}


def grading_of(cell: Any) -> dict[str, Any]:
    grading = cell.get("metadata", {}).get("nbgrader")
    return grading if isinstance(grading, dict) else {}


def is_marked(cell: Any, delimiters: Delimiters) -> bool:
    return is_marked_as_whole(cell, delimiters) or has_marked_listing(cell, delimiters)


def is_marked_as_whole(cell: Any, delimiters: Delimiters) -> bool:
    if any(grading_of(cell).get(flag) for flag in ("solution", "grade", "task")):
        return True
    if cell["cell_type"] == "code":
        return has_marks(source_of(cell), delimiters, is_code=True)
    prose = "\n".join(passage.text for passage in passages_of(source_of(cell)) if passage.language is None)
    return has_marks(prose, delimiters)


def has_marked_listing(cell: Any, delimiters: Delimiters) -> bool:
    """Whether a listing in a cell's Markdown has a region, and does not say by its language that it is a quotation."""
    passages = [] if cell["cell_type"] == "code" else passages_of(source_of(cell))
    return any(passage.language not in QUOTING_LANGUAGES and is_marked_listing(passage, delimiters) for passage in passages)


def is_marked_listing(passage: Passage, delimiters: Delimiters) -> bool:
    """A listing of nothing but marks has nothing to hide."""
    if passage.language is None:
        return False
    if not (has_marks(passage.text, delimiters, is_code=True) or otter_marks.SOLVED_STATEMENT.search(passage.text)):
        return False
    return any(line.strip() and not has_marks(line, delimiters) for line in passage.text.split("\n"))


def has_marks(text: str, delimiters: Delimiters, *, is_code: bool = False) -> bool:
    """Whether a line begins with a mark, or two lines end with a pair of them. In code, one mark after a statement is enough."""
    if "solution" in text.lower() and {"BEGIN SOLUTION", "END SOLUTION"} <= set(map(mark_in_comment, text.split("\n"))):
        return True
    course_marks = [re.escape(spelling) for spellings in delimiters.values() for spelling in spellings if spelling]
    any_mark = "|".join((MARK, *course_marks))
    return bool(re.search(f"{COMMENT_START}(?:{any_mark})", text, re.MULTILINE) or (is_code and code_before_mark(text, any_mark)))


def read(cell: Any, public_cell: PublicCell, language: str, delimiters: Delimiters, *, solutions: bool) -> PublicCell:
    """Apply the marks to ``public_cell``, what remains of the cell so far. Raises `ValueError` for a mark without its partner."""
    if not is_marked(cell, delimiters):
        return public_cell
    if not is_marked_as_whole(cell, delimiters):
        texts = (public_text(passage, delimiters, solutions=solutions) for passage in passages_of(public_cell.source))
        return public_cell._replace(source="\n".join(texts))
    grading = grading_of(cell)
    code_stub = CODE_STUBS.get(language, "# {}").format(translate("YOUR CODE HERE"))
    stub = code_stub if cell["cell_type"] == "code" else translate("YOUR ANSWER HERE")
    visible_source = public_cell.source
    for region_name in ("HIDDEN TESTS", "HIDDEN TEST", "MARK SCHEME"):
        visible_source = replace_regions(visible_source, region_name, "", delimiters)
    has_hidden_part = visible_source != public_cell.source
    has_secret_output = public_cell.has_secret_output or has_hidden_part
    source = replace_regions(visible_source, "SOLUTION", None if solutions else stub, delimiters)
    if source != visible_source:
        return PublicCell(source, "gap", has_secret_output)
    if grading.get("solution"):  # without a region, the whole cell is the solution
        return PublicCell(source if solutions or is_unanswered(cell) else stub, "gap", has_secret_output)
    is_test = (grading.get("grade") or has_hidden_part) and has_code(source)
    return PublicCell(source, "test" if is_test else public_cell.role, has_secret_output)


def public_text(passage: Passage, delimiters: Delimiters, *, solutions: bool) -> str:
    if not is_marked_listing(passage, delimiters):
        return passage.text
    cell = {"cell_type": "code", "source": passage.text}
    language = passage.language or ""
    text = read(cell, PublicCell(passage.text), language, delimiters, solutions=solutions).source
    if solutions or not otter_marks.SOLVED_STATEMENT.search(text):
        return text
    return otter_marks.Reader(language, keeps_solutions=False, seeds={}).make_gaps(text)


def has_code(source: str) -> bool:
    """Whether there is more than comments and a docstring. A test that has only those would pass every answer."""
    return bool(re.sub(r'(?s)""".*?"""|#[^\n]*', "", source).strip())


def is_stub(cell: Any) -> bool:
    """Whether a cell is code that waits for a student's answer, and may fail without it."""
    is_answer = cell["cell_type"] == "code" and bool(grading_of(cell).get("solution"))
    return is_answer and (bool(STUB.search(source_of(cell))) or is_unanswered(cell))


def is_unanswered(cell: Any) -> bool:
    """Whether an answer's cell is already the students' version: it has no code but the stub, or the checksum of its release.

    A stub among other code proves nothing in the teacher's file, where it may be left over below the solution.
    """
    grading = grading_of(cell)
    other_text, stub_count = STUB.subn("", source_of(cell))
    if stub_count and not SIGNATURE.sub("", other_text).strip():
        return True
    is_graded = bool(grading.get("grade"))
    is_solution = True
    is_locked = False
    hashed_fields = [source_of(cell), cell["cell_type"], is_graded, is_solution, is_locked, grading.get("grade_id")]
    if is_graded:
        hashed_fields.append(float(grading.get("points") or 0))
    hashed_text = "".join(map(str, hashed_fields))
    checksum = hashlib.md5(hashed_text.encode(errors="replace"), usedforsecurity=False).hexdigest()
    return checksum == grading.get("checksum")
