"""A terminal session in a page: commands that run while the book is built, and what they printed.

Output that is pasted into a page goes out of date, so the build runs the program instead. In MyST:

    ```{terminal}
    :folder: ../examples
    python orders.py
    @kill bank: took
    python orders.py
    ```

runs the commands one after another in a fresh folder that holds a copy of `folder`'s files, and prints them after a
`$` with their output, errors included. A line with an @ says how the command above it ends:

- `@kill TEXT` sends it SIGKILL as soon as it prints TEXT; `@kill TEXT +0.5` half a second after that,
- `@fails` expects a status other than 0.

`python` is the build's own Python, and imports the library from `bookstitch_sources` as the notebooks do. There is no
shell: no pipes, no variables. The folder's own path is left out of the output. Use `literalinclude` to show the file that
is run, so that the program and its output always match.

Each command has its own session, and nothing in it outlives the command's process. So neither background processes nor the
orphans of a kill can affect the next command.

Anything else stops the build: a status that was not expected, a TEXT that never comes, more than a million characters of output,
output that the book forbids (`leaks`), or a command that outlasts both a minute and `bookstitch_timeout`.

A transcript is kept until the library, the folder or another file that the session's Python code used has changed. If results are
committed, a file that git ignores counts only if Python code opened it.

Limits: bytes that are not UTF-8 are shown as �; a process that leaves the command's session survives it, and is an error only if
it keeps the output open. On Windows the same goes for any process whose parent has ended.
"""

from __future__ import annotations

import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import threading
from dataclasses import dataclass
from pathlib import Path
from typing import Any, ClassVar

from docutils import nodes
from docutils.parsers.rst import directives
from sphinx.util.docutils import SphinxDirective

from bookstitch.caching.store import tracing_variables
from bookstitch.config.settings import Settings, pythonpath
from bookstitch.files import paths_to_copy
from bookstitch.kernels.kernel import KILLED, kill_process_group
from bookstitch.privacy.leaks import find_leak
from bookstitch.rendering.directive_cache import cached
from bookstitch.stitching.build_state import Watched, build_of, page_of

TIMEOUT_S = 60.0  # for one command, unless `bookstitch_timeout` is longer
DRAIN_S = 5.0  # draining a pipe is instant, unless another process holds it open: then it never ends
OUTPUT_CHARS_MAX = 1_000_000
QUOTED_LINES = 20
TEXT_AND_GRACE = re.compile(r"(.+?)\s+\+(\d+(?:\.\d+)?)")


class TerminalError(Exception):
    """A session is malformed, or a command did not end as the page expects."""


@dataclass
class Command:
    """A line to run, and how it is expected to end. Its `repr` is hashed into the name of the session's result."""

    line: str
    kill_at: str = ""
    grace_s: float = 0.0
    fails: bool = False


def parse(lines: list[str]) -> list[Command]:
    """The commands of a session.

    >>> parse(["python a.py", "@kill half done +0.5", "python b.py"])[0]
    Command(line='python a.py', kill_at='half done', grace_s=0.5, fails=False)

    Raises `TerminalError` for an invalid @ line.
    """
    commands: list[Command] = []
    for line in (text.strip() for text in lines):
        keyword, _, argument = line.partition(" ")
        if not line:
            continue
        if not line.startswith("@"):
            commands.append(Command(line))
        elif not commands:
            raise TerminalError(f"{keyword} must follow a command")
        elif keyword == "@fails" and not argument:
            commands[-1].fails = True
        elif keyword == "@kill" and argument:
            grace_match = TEXT_AND_GRACE.fullmatch(argument)
            commands[-1].kill_at = grace_match[1] if grace_match else argument
            commands[-1].grace_s = float(grace_match[2]) if grace_match else 0.0
        else:
            raise TerminalError(f"{line!r} is not understood; use `@kill TEXT`, `@kill TEXT +SECONDS` or `@fails`")
    return commands


def run_session(
    commands: list[Command], folder: Path | None, settings: Settings | None = None, trace_log: Path | None = None
) -> str:
    """Run the commands in a fresh copy of the folder, and return the transcript. Raises `TerminalError`.

    ``trace_log`` receives the names of the files that their Python code uses.
    """
    if folder is not None and not folder.is_dir():
        raise TerminalError(f"there is no folder {folder.name}")
    timeout_s = max(TIMEOUT_S, settings.timeout_s) if settings else TIMEOUT_S
    import_folders = settings.python_path if settings else ()
    python_variables = tracing_variables(trace_log, import_folders) if trace_log else pythonpath(import_folders)
    environment = {**os.environ, **python_variables}
    environment |= {"PYTHONUNBUFFERED": "1", "COLUMNS": "80", "NO_COLOR": "1"}
    environment["PATH"] = f"{Path(sys.executable).parent}{os.pathsep}{environment.get('PATH', os.defpath)}"
    environment["PYTHONIOENCODING"] = "utf8"  # Windows would write to the pipe in its code page
    parent_folder = trace_log.parent if trace_log else None  # files beside the log do not count as inputs (see `store.read_trace`)
    with tempfile.TemporaryDirectory(prefix="terminal-", dir=parent_folder, ignore_cleanup_errors=True) as temporary_folder:
        # Resolve the path as the command will see it: on a Mac, the temporary folder is behind a link.
        work_folder = Path(temporary_folder).resolve() / "here"
        work_folder.mkdir()
        if folder is not None:
            copy_folder(folder, work_folder)
        transcript = ""
        for command in commands:
            transcript += f"$ {command.line}\n{run_command(command, work_folder, environment, timeout_s)}"
        transcript = transcript.replace(f"{work_folder}{os.sep}", "")
    leak = find_leak(transcript, settings.root, settings.leaks) if settings else find_leak(transcript)
    if leak:
        raise TerminalError(f"the output shows {leak}")
    return transcript


def copy_folder(folder: Path, target: Path) -> None:
    """Copy exactly the files that a session's result is known to depend on."""
    for path in paths_to_copy(folder):
        if path.is_dir():
            (target / path.relative_to(folder)).mkdir()
        else:
            shutil.copy2(path, target / path.relative_to(folder))


def run_command(command: Command, work_folder: Path, environment: dict[str, str], timeout_s: float = TIMEOUT_S) -> str:
    """Run one command, and return its output, ending with a newline."""
    process = start_process(command, work_folder, environment)
    reader = Reader(process, command)
    has_timed_out = False
    try:
        reader.start()
        process.wait(timeout_s)
    except subprocess.TimeoutExpired:
        has_timed_out = True
    finally:
        kill_process_group(process.pid)  # its session is its process group, so this kills its children and ends the output
        exit_status = process.wait()
        reader.end()
    output = reader.text()
    has_failed = exit_status != 0
    problem = ""
    if has_timed_out:
        problem = f"took more than {timeout_s:g} s"
    elif reader.is_alive():
        problem = "left a process behind that holds its output and has a session of its own"
    elif reader.has_too_much_output:
        problem = f"printed more than {OUTPUT_CHARS_MAX} characters"
    elif command.kill_at and exit_status != KILLED:
        problem = "ended before it was killed" if reader.has_seen_kill_text else f"never printed {command.kill_at!r}"
    elif not command.kill_at and has_failed != command.fails:
        problem = f"ended with status {exit_status}"
    if problem:
        raise TerminalError(f"{command.line!r} {problem}; it printed:\n{last_lines(output)}")
    return output + "Killed\n" if command.kill_at else output  # the shell's word for it


def start_process(command: Command, work_folder: Path, environment: dict[str, str]) -> subprocess.Popen[str]:
    """The process of a command, in a session of its own."""
    pipes: dict[str, Any] = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    text_options: dict[str, Any] = {"text": True, "encoding": "utf8", "errors": "replace"}
    try:
        argv = shlex.split(command.line)
        if argv[0] == "python":
            argv[0] = sys.executable
        elif sys.platform == "win32":  # which ignores the command's own PATH
            argv[0] = shutil.which(argv[0], path=environment["PATH"]) or argv[0]
        return subprocess.Popen(argv, cwd=work_folder, env=environment, start_new_session=True, **pipes, **text_options)
    except (OSError, ValueError) as error:  # no such program, or an unclosed quote
        raise TerminalError(f"{command.line!r} cannot be run: {getattr(error, 'strerror', None) or error}") from error


class Reader(threading.Thread):
    """Reads a command's output, and kills the command when the `@kill` text appears or the output grows too long."""

    def __init__(self, process: subprocess.Popen[str], command: Command) -> None:
        super().__init__(daemon=True)
        self.process = process
        self.command = command
        self.lines: list[str] = []
        self.has_seen_kill_text = False
        self.has_too_much_output = False
        self.kill_timer = threading.Timer(command.grace_s, kill_process_group, (process.pid,))
        self.kill_timer.daemon = True

    def run(self) -> None:
        assert self.process.stdout is not None
        chars_left = OUTPUT_CHARS_MAX
        while line := self.process.stdout.readline(chars_left + 1):
            chars_left -= len(line)
            if chars_left < 0:
                self.has_too_much_output = True
                kill_process_group(self.process.pid)
                return
            self.lines.append(line)
            if self.command.kill_at and self.command.kill_at in line and not self.has_seen_kill_text:
                self.has_seen_kill_text = True
                self.kill_timer.start()

    def end(self) -> None:
        """Once the process has ended, read the rest of the pipe and cancel any pending kill."""
        self.kill_timer.cancel()
        self.join(DRAIN_S)
        if not self.is_alive() and self.process.stdout is not None:
            self.process.stdout.close()

    def text(self) -> str:
        """The output, ending with a newline."""
        text = "".join(self.lines)
        return text if not text or text.endswith("\n") else text + "\n"


def last_lines(text: str) -> str:
    """The end of an output, for an error message."""
    lines = text.splitlines(keepends=True)
    if len(lines) > QUOTED_LINES:
        lines = ["[…]\n", *lines[-QUOTED_LINES:]]
    return "".join(lines)


class Terminal(SphinxDirective):
    """The `terminal` directive."""

    has_content = True
    option_spec: ClassVar[dict[str, Any] | None] = {"folder": directives.unchanged_required}

    def run(self) -> list[nodes.Node]:
        settings = build_of(self.env).settings
        folder = None
        if "folder" in self.options:
            folder = (Path(self.env.doc2path(self.env.docname)).parent / self.options["folder"]).resolve()
        try:
            commands = parse(list(self.content))
            if build_of(self.env).dry:
                transcript = run_session([], folder, settings)
            else:
                watched_folder = Watched(folder, is_copied=True) if folder else None
                transcript = cached(
                    self, "terminal-session", commands, lambda log: run_session(commands, folder, settings, log), watched_folder
                )
        except (TerminalError, OSError) as error:
            page = page_of(self.env)
            page_file, _ = self.get_source_info()
            page_name = Path(os.path.relpath(page_file, self.env.srcdir)).as_posix()
            page.problems.append(f"{page_name}:{self.lineno}: {error}")
            return []
        block = nodes.literal_block(transcript, transcript, language="console", classes=["terminal"])
        self.set_source_info(block)
        return [block]
