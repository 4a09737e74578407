"""Reads the marks of Otter Assign: raw cells that begin and end blocks of cells, and comments such as `# SOLUTION` in code.

The gaps are those that `otter assign` makes. Otter moves the tests out of the notebook; here the visible ones stay, as cells that
need no otter. The format of Otter 3 and earlier, which has no raw cells, is read too.
"""

from __future__ import annotations

import ast
import re
import textwrap
from dataclasses import dataclass, field
from typing import Any

from bookstitch.assignments.regions import PublicCell, indentation, replace_regions, source_of
from bookstitch.messages import translate

BLOCKS = "question|prompt|solution|tests"
BOUNDARY = re.compile(rf"\s*#+\s*(?:(?P<side>begin|end)\s+(?P<block>{BLOCKS})|assignment\s+config)\b", re.I)
# Without raw cells, a boundary is in a fence (Colab and Quarto) or in an HTML comment (R Markdown).
BOUNDARY_IN_TEXT = re.compile(
    rf"^(?: *```otter\s*\n|<!--(?=\s*#+ *(?:(?:BEGIN|END) (?:{BLOCKS.upper()})|ASSIGNMENT CONFIG)))(.*?)(?:^ *```[ \r]*$|-->)",
    re.MULTILINE | re.DOTALL,
)
SOLUTION_TAG = "otter_assign_solution_cell"  # in the autograder's copy, which has no boundaries left
SOLUTION_LINE = re.compile(r"# ?SOLUTION")
SOLVED_STATEMENT = re.compile(r"^[ \t]*[^#\s].*# ?SOLUTION( NO PROMPT)?[ \t\r]*$", re.MULTILINE)
ASSIGNMENT_TARGET = re.compile(r"\s*[\w.$]+(?:, *[\w.$]+)* *(?:=(?!=)|<-)")  # in a line whose subscripts are masked
INNERMOST_SUBSCRIPT = re.compile(r"\[[^\[\]]*\]")
REMOVED_LINES = ("# SOLUTION NO PROMPT", "# BEGIN PROMPT", "# END PROMPT", "# SEED")
IGNORED_CELL = re.compile(r"##\s*ignore\s*##|#\s*ignore\b", re.I)
HIDDEN_TEST = re.compile(r"\s*#.*\bhidden\b", re.I)
HIDDEN_OPTION = re.compile(r"^\s*hidden\s*:\s*(true|yes|on)\b", re.I | re.MULTILINE)
INCLUDE_TAG = "otter_include"  # on Markdown in a solution block that students get
SEED_VARIABLE = re.compile(r"""^[^#\n]*\bvariable *: *["']?([\w.]+)""", re.MULTILINE)
STUDENTS_SEED = re.compile(r"^[^#\n]*\bstudent_value *: *(-?\w+)", re.MULTILINE)

OLD_CONFIG = re.compile(r"^``` *\n *BEGIN (?:QUESTION|ASSIGNMENT)\b.*?^```", re.MULTILINE | re.DOTALL)
OLD_TEST = re.compile(r"##?\s*(hidden\s*)?test\b|.*# BEGIN TEST CONFIG", re.I)
OLD_TEXT_SOLUTION = re.compile(r"^(<strong>|\*\*)solution:?(</strong>|\*\*)", re.I | re.MULTILINE)


def is_marked(cell: Any) -> bool:
    source = source_of(cell)
    if has_solution_tag(cell):
        return True
    if cell["cell_type"] == "markdown":
        return bool(BOUNDARY_IN_TEXT.search(source) or OLD_CONFIG.search(source))
    return bool(BOUNDARY.match(source) if cell["cell_type"] == "raw" else SOLVED_STATEMENT.search(source))


def has_solution_tag(cell: Any) -> bool:
    return SOLUTION_TAG in cell.get("metadata", {}).get("tags", ())


@dataclass
class Reader:
    """Reads the cells of one notebook, in order. Its methods raise `ValueError` for a mark without its partner."""

    language: str
    keeps_solutions: bool  # whether the solutions stay
    seeds: dict[str, str]  # see `students_seeds`
    open_blocks: list[str] = field(default_factory=list)  # those that have begun and not ended, outermost first
    has_prompt: bool = False  # the current question already has a place for a written answer
    is_old_format: bool = False

    def read(self, cell: Any) -> PublicCell:
        source = source_of(cell)
        if IGNORED_CELL.match(source):
            return PublicCell("")
        if cell["cell_type"] == "raw" and BOUNDARY.match(source):
            self.open_or_close_block(source)
            return PublicCell("")
        visible_source = replace_regions(source, "IGNORE")
        visible_source = replace_regions(visible_source, "PLUGIN")
        visible_source = without_lines(visible_source, ("# IGNORE",))
        for variable, value in self.seeds.items():
            visible_source = re.sub(rf"(?m)^([ \t]*{re.escape(variable)} *(?:=(?!=)|<-)).*", rf"\1 {value}", visible_source)
        is_included = INCLUDE_TAG in cell.get("metadata", {}).get("tags", ()) and not BOUNDARY_IN_TEXT.search(source)
        if cell["cell_type"] == "markdown" and is_included and "TESTS" not in self.open_blocks:
            return PublicCell(visible_source)
        if cell["cell_type"] != "code":
            return PublicCell(self.read_markdown(visible_source, is_solution=has_solution_tag(cell)))
        if "TESTS" in self.open_blocks or (self.is_old_format and OLD_TEST.match(source)):
            return self.read_test(visible_source, cell)
        source_with_gaps = self.make_gaps(visible_source)
        is_gap = source_with_gaps != visible_source or "SOLUTION" in self.open_blocks
        return PublicCell(
            visible_source if self.keeps_solutions else source_with_gaps, "gap" if is_gap else None, visible_source != source
        )

    def finish(self) -> None:
        if self.open_blocks:
            raise ValueError(f"BEGIN {self.open_blocks[-1]} has no END {self.open_blocks[-1]} after it")

    def open_or_close_block(self, source: str) -> None:
        boundary = BOUNDARY.match(source)
        if not boundary or not boundary["block"]:
            return
        block = boundary["block"].upper()
        if boundary["side"].upper() == "BEGIN":
            self.open_blocks.append(block)
            if block in ("QUESTION", "PROMPT"):
                self.has_prompt = block == "PROMPT"
        elif block not in self.open_blocks:
            raise ValueError(f"END {block} has no BEGIN {block} before it")
        elif block != self.open_blocks[-1]:
            raise ValueError(f"END {block} comes before END {self.open_blocks[-1]}")
        else:
            self.open_blocks.pop()

    def read_markdown(self, source: str, *, is_solution: bool) -> str:
        self.is_old_format |= bool(OLD_CONFIG.search(source))
        is_solution |= self.is_old_format and bool(OLD_TEXT_SOLUTION.search(source))
        if is_solution and not self.keeps_solutions:
            return text_stub()
        first_text, *boundaries_and_texts = BOUNDARY_IN_TEXT.split(OLD_CONFIG.sub("", source))
        public_texts = [self.public_text(first_text)]
        for boundary, text in zip(boundaries_and_texts[::2], boundaries_and_texts[1::2], strict=True):
            self.open_or_close_block(boundary)
            public_texts.append(self.public_text(text))
        return "\n".join(public_texts)

    def public_text(self, text: str) -> str:
        if "TESTS" in self.open_blocks:
            return ""
        if self.keeps_solutions or "SOLUTION" not in self.open_blocks or not text.strip():
            return text
        stub = "" if self.has_prompt else text_stub()
        self.has_prompt = True
        return stub

    def read_test(self, source: str, cell: Any) -> PublicCell:
        if HIDDEN_TEST.match(source) or HIDDEN_OPTION.search(source):
            return PublicCell("")
        code = replace_regions(source, "TEST CONFIG").strip()
        if self.language == "python":
            code = with_assertions(code, cell.get("outputs", []))
        can_judge = "assert" in code or cell.get("execution_count")  # the expected output is unknown until the cell has run
        return PublicCell(code, "test" if can_judge else None, has_secret_output=True)

    def make_gaps(self, source: str) -> str:
        stub = "# " + translate("YOUR CODE HERE") if self.language == "r" else "..."
        value_stub = f"NULL {stub}" if self.language == "r" else stub
        source_with_stubs = replace_regions(without_lines(source, REMOVED_LINES), "SOLUTION", stub)
        lines = []
        for line in source_with_stubs.split("\n"):
            if SOLUTION_LINE.search(line):
                target = assignment_target(line)
                lines.append(f"{target} {value_stub}" if target else indentation(line) + stub)
            else:
                lines.append(line)
        return "\n".join(lines)


def assignment_target(line: str) -> str:
    """Return a statement up to its `=`, or an empty string if it assigns nothing.

    >>> assignment_target("table[rows[0]] = totals[1]")
    'table[rows[0]] ='
    """
    masked_line = line
    while INNERMOST_SUBSCRIPT.search(masked_line):
        masked_line = INNERMOST_SUBSCRIPT.sub(lambda subscript: "_" * len(subscript[0]), masked_line)
    target = ASSIGNMENT_TARGET.match(masked_line)
    return line[: target.end()] if target else ""


def students_seeds(cells: list[Any]) -> dict[str, str]:
    """Return the value that students get for the variable that seeds the autograder, if the configuration names one."""
    seeds = {}
    for cell in cells:
        configuration = source_of(cell) if cell["cell_type"] != "code" and is_marked(cell) else ""
        variable = SEED_VARIABLE.search(configuration)
        value = STUDENTS_SEED.search(configuration)
        if variable:
            seeds[variable[1]] = value[1] if value else "..."
    return seeds


def without_lines(source: str, endings: tuple[str, ...]) -> str:
    return "\n".join(line for line in source.split("\n") if not line.rstrip().endswith(endings))


def with_assertions(code: str, outputs: list[Any]) -> str:
    """Return a test that raises an exception where otter would find that its output differs from the teacher's."""
    printed_text = "".join("".join(output["text"]) for output in outputs if output.get("name") == "stdout")
    results = [output["data"] for output in outputs if output.get("output_type") == "execute_result"]
    try:
        statements = ast.parse(code).body
    except SyntaxError:  # it has magics, which otter refuses
        return code
    if len(statements) == 1 and isinstance(statements[0], ast.FunctionDef) and "assert" in code:
        return f"{code}\n{call_of(statements[0])}"
    if not statements or not (results or printed_text):
        return code
    lines = [ast.unparse(statement) for statement in statements]
    if results and isinstance(statements[-1], ast.Expr):
        lines[-1] = assertion(lines[-1], "".join(results[-1].get("text/plain", "")))
    if printed_text:
        lines = [
            "import contextlib, io",
            "with contextlib.redirect_stdout(io.StringIO()) as _printed:",
            textwrap.indent("\n".join(lines), "    "),
            f"assert _printed.getvalue() == {printed_text!r}",
        ]
    return "\n".join(lines)


def call_of(test_function: ast.FunctionDef) -> str:
    """Return the call that otter makes of a test function: each parameter gets the variable of its name, and `env` gets all."""
    arguments = ["globals()" if parameter.arg == "env" else parameter.arg for parameter in test_function.args.args]
    return f"{test_function.name}({', '.join(arguments)})"


def assertion(expression: str, expected_repr: str) -> str:
    if expected_repr in ("True", "np.True_"):
        is_comparison = isinstance(ast.parse(expression, mode="eval").body, ast.Compare)
        return f"assert {expression}" if is_comparison else f"assert ({expression}) == True"  # the stub `...` is true as well
    try:
        ast.literal_eval(expected_repr)
    except (SyntaxError, ValueError):
        return f"assert repr({expression}) == {expected_repr!r}"
    return ast.unparse(ast.parse(f"assert ({expression}) == ({expected_repr})"))


def text_stub() -> str:
    return "_" + translate("Type your answer here, replacing this text.") + "_"
