"""What a page runs, draws and quotes while it is built: terminal sessions, figures and tables of the code, wrapped source."""

from __future__ import annotations

import os
import re
import signal
import sys
import threading
import time
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import patch

import pytest
from support import skip_marks

pytest.importorskip("jupyter_book", reason="the extra `book` is not installed")

import pygments
from bookmaker import Book
from bookstitch.config.settings import Settings
from bookstitch.directives import terminal
from bookstitch.directives.programs import drawn
from bookstitch.directives.terminal import Command, TerminalError, parse, run_session
from bookstitch.rendering.line_wrapping import on_page, wrap_lines
from pygments.formatters import HtmlFormatter
from pygments.lexers import PythonLexer


def run(folder: Path | None, *lines: str) -> str:
    return run_session(parse(list(lines)), folder)


# A program whose child holds its output for ever; the words behind it say how it goes on, and whether the child is of its session.
STARTS = """
import os, signal, subprocess, sys
own = "session" in sys.argv
child = subprocess.Popen([sys.executable, "-c", "import signal; signal.pause()"], start_new_session=own)
print("started", child.pid)
if "wait" in sys.argv:
    signal.pause()
"""

STEPS = """
import sys, time
for n in range(3):
    print("step", n)
    open("seen.txt", "a").write(f"{n}\\n")
    time.sleep(10 if n == 1 and "wait" in sys.argv else 0.1)
"""


@pytest.fixture
def programs(tmp_path: Path) -> Path:
    folder = tmp_path / "programs"
    folder.mkdir()
    (folder / "steps.py").write_text(STEPS)
    (folder / "fails.py").write_text("import sys\nprint('no')\nsys.exit(3)\n")
    (folder / "leaks.py").write_text("import tempfile\nprint(tempfile.gettempdir() + '/abc')\n")
    (folder / "where.py").write_text("print(__file__)\n")
    (folder / "many.py").write_text("for n in range(100):\n    print('line', n)\nopen(1, 'wb').write(b'\\xff')\n1 / 0\n")
    (folder / "starts.py").write_text(STARTS)
    return folder


@pytest.mark.slow
def test_commands_run_one_after_another_in_a_copy(programs: Path) -> None:
    text = run(programs, "python steps.py", "cat seen.txt")
    assert text == "$ python steps.py\nstep 0\nstep 1\nstep 2\n$ cat seen.txt\n0\n1\n2\n"
    assert not (programs / "seen.txt").exists()


def test_a_command_is_killed_at_the_line_that_is_named(programs: Path) -> None:
    text = run(programs, "python steps.py wait", "@kill step 1", """python -c 'print(open("seen.txt").read())'""")
    assert "step 1\nKilled\n" in text
    assert "step 2" not in text


def test_a_kill_can_come_a_while_after_the_line(programs: Path) -> None:
    (programs / "two.py").write_text("import time\nprint('one\\ntwo')\ntime.sleep(10)\n")
    began = time.monotonic()
    assert run(programs, "python two.py", "@kill one +0.6") == "$ python two.py\none\ntwo\nKilled\n"
    assert time.monotonic() - began >= 0.6


def test_the_folder_s_own_path_is_left_out(programs: Path) -> None:
    assert run(programs, "python where.py") == "$ python where.py\nwhere.py\n"


@pytest.mark.parametrize(
    ("lines", "expected"),
    [
        (["python fails.py"], "ended with status 3"),
        (["python steps.py", "@fails"], "ended with status 0"),
        (["python steps.py", "@kill step 9"], "never printed 'step 9'"),
        (["no-such-program"], "cannot be run: ." if sys.platform == "win32" else "cannot be run: No such file"),
        (["python -c 'print(1)"], "cannot be run: No closing quotation"),
        (["python leaks.py"], "a local path"),
    ],
)
def test_session_with_an_unexpected_outcome_is_an_error(programs: Path, lines: list[str], expected: str) -> None:
    with pytest.raises(TerminalError, match=expected):
        run(programs, *lines)


def test_a_failure_can_be_expected(programs: Path) -> None:
    assert run(programs, "python fails.py", "@fails") == "$ python fails.py\nno\n"


def test_child_processes_end_with_their_command(programs: Path) -> None:
    assert "started" in run(programs, "python starts.py")
    assert run(programs, "python starts.py wait", "@kill started").endswith("\nKilled\n")


@pytest.mark.slow
def test_timed_out_command_is_killed_with_its_child_processes(programs: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(terminal, "TIMEOUT_S", 2.0)
    with pytest.raises(TerminalError, match="took more than 2 s; it printed:\nstarted"):
        run(programs, "python starts.py wait")
    with pytest.raises(TerminalError, match="took more than 2 s"):
        run(programs, "python starts.py wait", "@kill never said")
    assert not [thread for thread in threading.enumerate() if isinstance(thread, terminal.Reader)], "somebody holds the output"


@skip_marks.posix
def test_a_process_that_hides_from_the_end_of_its_command_is_an_error(programs: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(terminal, "DRAIN_S", 0.5)
    with pytest.raises(TerminalError, match="left a process behind") as caught:
        run(programs, "python starts.py session")
    os.kill(int(str(caught.value).split()[-1]), signal.SIGKILL)


def test_output_without_end_is_an_error(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(terminal, "OUTPUT_CHARS_MAX", 5000)
    for program in ("while True: print(\\'word\\')", "while True: print(\\'word\\', end=\\'\\')"):
        with pytest.raises(TerminalError, match="printed more than 5000 characters") as caught:
            run(None, f"python -c '{program}'".replace("\\'", '"'))
        assert len(str(caught.value)) < 1000


def test_a_message_quotes_the_end_of_the_output(programs: Path) -> None:
    with pytest.raises(TerminalError) as caught:
        run(programs, "python many.py")
    assert "line 99" in str(caught.value)
    assert "line 50" not in str(caught.value)
    assert "\n\ufffd" in run(programs, "python many.py", "@fails"), "bytes that are no text are replaced"


def test_a_session_gets_hidden_files_and_no_caches(programs: Path) -> None:
    for name in ("sub/node.env", "sub/__pycache__/a.pyc", "sub/.git/index", "sub/_build/index.html"):
        (programs / name).parent.mkdir(exist_ok=True)
        (programs / name).touch()
    assert run(programs, "python -c \"import os; print(*sorted(os.listdir('sub')))\"").endswith("\n.git node.env\n")


@pytest.mark.parametrize("lines", [["@kill x"], ["python a.py", "@stop"], ["python a.py", "@kill"], ["a", "@fails soon"]])
def test_invalid_session_instruction_is_an_error(lines: list[str]) -> None:
    with pytest.raises(TerminalError):
        parse(lines)


def test_kill_instruction_is_parsed_into_text_and_delay() -> None:
    assert parse(["a", "@kill half done +0.5"]) == [Command("a", "half done", 0.5)]


def test_wrapping_changes_no_character_that_is_copied() -> None:
    html = "<span></span><b>def</b> f():\n\n    return 1\n"
    assert wrap_lines(html).replace("</span>", "").count("\n") == 3
    assert '--in:4ch">    return 1\n</span>' in wrap_lines(html)


def test_every_wrapped_line_is_whole_also_an_emphasised_one() -> None:
    source = "a = 1\n\n'''x\ny'''\nlast = 2\n"
    for options in ({"hl_lines": [1, 2, 4, 5]}, {"hl_lines": [2, 3], "linenos": "inline"}):
        html = pygments.highlight(source, PythonLexer(), HtmlFormatter(nowrap=True, **options))
        lines = re.split(r'(?=<span class="bookstitch-line")', wrap_lines(html))[1:]
        assert len(lines) == 5
        assert all(line.count("<span") == line.count("</span>") for line in lines), lines
        assert re.sub("<[^>]*>", "", "".join(lines)) == re.sub("<[^>]*>", "", html)


@pytest.mark.parametrize(("language", "wraps"), [("default", True), ("ipython3", True), ("text", True), ("myst-ansi", False)])
def test_source_and_transcripts_are_wrapped_and_what_a_cell_printed_is_not(
    language: str, wraps: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    page = {"body": f'<div class="highlight-{language} notranslate"><div class="highlight"><pre>long\n</pre></div></div>'}
    build = SimpleNamespace(settings=SimpleNamespace(wrap=("default", "ipython3", "text", "myst")))
    monkeypatch.setattr("bookstitch.rendering.line_wrapping.build_of", lambda _env: build)
    on_page(SimpleNamespace(env=None), "", "", page, None)  # type: ignore[arg-type]
    assert ("bookstitch-line" in page["body"]) is wraps


@patch.dict(os.environ)  # `drawn` turns off the plots of every kernel that a later test starts
def test_drawing_code_can_import_sibling_modules_and_leaves_none_imported(tmp_path: Path) -> None:
    (tmp_path / "colours.py").write_text("INK = 'black'\n")
    (tmp_path / "json.py").write_text("raise ImportError('the neighbour of that name')\n")
    (tmp_path / "own.py").write_text(
        "from __future__ import annotations\nfrom dataclasses import dataclass\nimport colours\n\n"
        "@dataclass\nclass Figure:\n    ink: str\n\n"
        "    def _repr_html_(self):\n        import colours\n        return colours.INK\n\n"
        "def figure():\n    return Figure(colours.INK)\n"
    )
    before = dict(sys.modules)
    path = list(sys.path)
    assert drawn("own.figure", tmp_path)[0].data == {"text/html": "black", "text/plain": "Figure(ink='black')"}
    (tmp_path / "colours.py").write_text("INK = 'dark blue'\n")
    assert drawn("own.figure", tmp_path)[0].data["text/html"] == "dark blue"
    assert sys.modules.get("json") == before.get("json")
    assert "colours" not in sys.modules
    assert "own" not in sys.modules
    assert sys.path == path


@pytest.mark.slow
def test_a_page_shows_a_session_a_figure_and_a_table_of_the_code(book: Book) -> None:
    (book.root / "p.py").write_text("print('said so')\n")
    book.page(
        "index",
        "# Page\n\n```{terminal}\npython -c print(6*7)\n```\n\n```{drawn} durable.notebook.replay_table\nFrom the code.\n```\n\n"
        "```{doctable} durable.journal.keys\n```\n\n```{drawn} own.figure\n:folder: drawings\nFrom a file beside it.\n```\n",
    )
    (book.root / "drawings").mkdir()
    own = "from durable.notebook import table\n\n\ndef figure():\n    return table([(6 * 7,)], 'a file of its own')\n"
    (book.root / "drawings" / "own.py").write_text(own)
    built = book.build("-W", "-n", "--keep-going", "--all")
    assert built.status == 0, built.text
    html = book.html()
    assert "42" in html
    assert "$ " in html
    assert "RESUME" in html
    assert "From the code." in html
    assert "a file of its own" in html
    assert "From a file beside it." in html
    assert "StatusRow" in html


@pytest.mark.slow
def test_directives_import_the_library_that_notebooks_import(book: Book) -> None:
    library = book.root / "src" / "shop"
    library.mkdir(parents=True)
    table = "=====  ====\nword   is\n=====  ====\nowned  here\n=====  ====\n"
    (library / "__init__.py").write_text(f'"""The shop.\n\n{table}"""\nWORD = "ours"\n')
    book.configure(sources=["src"])
    session = '```{terminal}\npython -c "import shop; print(shop.WORD)"\n```'
    book.page("index", f"# Page\n\n{session}\n\n```{{doctable}} shop\n```\n")
    built = book.build("-W", "-n", "--keep-going")
    assert built.status == 0, built.text
    assert "ours" in book.html()
    assert "owned" in book.html()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("```{terminal}\npython -c 1/0\n```", "index.md:3: 'python -c 1/0' ended with status 1"),
        ("```{terminal}\n:folder: nowhere\npython\n```", "index.md:3: there is no folder nowhere"),
        ("```{drawn} durable.notebook.no_such_figure\n```", "no_such_figure"),
        ("```{drawn} nowhere.figure\n:folder: .\n```", "index.md:3: nowhere.figure: FileNotFoundError"),
        ("```{drawn} ends.figure\n:folder: .\n```", "index.md:3: ends.figure: it ended with sys.exit(3)"),
        ("```{doctable} durable.world\n```", "its docstring has no table"),
    ],
)
def test_failing_directive_stops_every_build(book: Book, text: str, expected: str) -> None:
    book.page("index", f"# Page\n\n{text}\n")
    (book.root / "ends.py").write_text("raise SystemExit(3)\n")
    for _ in range(2):
        built = book.build()
        assert built.status != 0
        assert expected in built.text, built.text[-2000:]


def test_a_command_gets_the_longer_of_its_own_timeout_and_the_books(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    commands = parse(["python -c 'import time; time.sleep(0.1); print(6 * 7)'"])
    for own_s, books_s in [(0.01, 600), (600, 0.01)]:
        monkeypatch.setattr(terminal, "TIMEOUT_S", own_s)
        settings = Settings.make(tmp_path, tmp_path / "_build", {"timeout": books_s})
        assert run_session(commands, None, settings).endswith("42\n")
