"""Reads a command as a POSIX shell would, to tell the `file_tracer` which files to copy before the command starts.

This is a guess: a program may change any file. It only decides which files get a copy whatever their size, and which changes are
undone. The tracer loads this module by its path, on any Python from 3.8 on.
"""

from __future__ import annotations

import glob
import os
import re
import shlex
from collections.abc import Iterator

# The actions of a command on a file that it names.
READS = "reads"
MAY_CHANGE = "may change"
DESTROYS = "destroys"
OUTPUTS = "outputs"  # it writes the file anew
ADDS = "adds"
SWEEPS = "sweeps"  # it takes the file away, or a folder with all its files

TOKEN = re.compile(
    r"""(?P<comment>\#.*) | (?P<redirection>\d?&?[<>]+[&|]?) | (?P<separator>[;|&()`\n])
      | (?:\\.|"(?:\\.|[^"\\])*"|'[^']*'|[^\s;|&()<>`'"\\])+""",
    re.VERBOSE,
)
HERE_DOCUMENT = re.compile(r"""(?<!<)<<-? *["']?(\w+)["']?(.*)\n(?s:.*?)^\t*\1$""", re.MULTILINE)
PREFIX = re.compile(r"\w+=.*|[{}!]|if|then|elif|else|fi|while|do|done|exec|time|env|sudo")  # words before a program
PYTHON = re.compile(r"python[\d.]*")  # it has a tracer of its own
COMPRESSORS = ("gzip", "gunzip", "bzip2", "bunzip2", "xz", "unxz")
ACTION_BY_PROGRAM = {
    **dict.fromkeys(["cat", "head", "tail", "ls", "wc", "grep", "echo", "du", "file", "pwd", "sleep", "date"], READS),
    **dict.fromkeys(
        ["cd", "pushd", "popd", "which", "pip", "nvidia-smi", "mkdir", "true", "test", "[", "printf", "cut", "tr", "diff"], READS
    ),
    **dict.fromkeys(["rm", "tee", "truncate", "shred", *COMPRESSORS], DESTROYS),
    **dict.fromkeys(["sqlite3", "duckdb"], ADDS),
}


def simple_commands(script: str) -> Iterator[tuple[list[str], list[tuple[str, str]]]]:
    """Yield the words of each command in a script, and the action and name of each file to which it redirects."""
    words: list[str] = []
    redirections: list[tuple[str, str]] = []
    operator = ""
    for token in TOKEN.finditer(HERE_DOCUMENT.sub(r"\2", script).replace("\\\n", " ") + "\n"):
        if token["separator"]:
            yield words, redirections
            words = []
            redirections = []
            operator = ""
        elif token["redirection"]:
            operator = token[0]
        elif not token["comment"]:
            word = os.path.expandvars(os.path.expanduser("".join(shlex.split(token[0]))))
            if ">" in operator and not operator.endswith("&"):
                redirections.append((ADDS if ">>" in operator else OUTPUTS, word))
            elif not operator and (words or not PREFIX.fullmatch(word)):
                words.append(word)
            operator = ""


def arguments_of(words: list[str]) -> list[tuple[str, str]]:
    """Return the action and the name of each file that a program may have been given."""
    program, *arguments = words
    program = os.path.basename(program)
    options = "".join(word for word in arguments if re.match(r"-\w", word))
    action = READS if PYTHON.fullmatch(program) else ACTION_BY_PROGRAM.get(program, MAY_CHANGE)
    names = [word for word in arguments if not word.startswith("-")]
    if program in ("cp", "mv") and names:
        *sources, target = names
        targets = [target, *(os.path.join(target, os.path.basename(source)) for source in sources)]  # it may be a folder
        return [*((SWEEPS, name) for name in sources if program == "mv"), *((OUTPUTS, name) for name in targets)]
    if program == "git" and arguments[:1] == ["clean"] and "x" in options.lower() and "n" not in options:
        return [(SWEEPS, name) for name in names[1:] or [os.curdir]]
    if program == "tee" and "a" in options:
        action = ADDS
    elif program in ("sed", "perl") and "i" in options:
        action = DESTROYS
    elif program in COMPRESSORS and not set(options).isdisjoint("cklt"):  # each of these keeps the file
        action = MAY_CHANGE
    elif program == "rm" and "r" in options.lower():
        action = SWEEPS
    if action == READS:
        return []
    return [
        (
            OUTPUTS if word_before in ("-o", "-O", "--output") or word.startswith(("of=", "--output=")) else action,
            word.rpartition("=")[2],
        )
        for word_before, word in zip(["", *words], words)  # noqa: B905 (Python 3.8 has no `strict`)
        if word_before or action == MAY_CHANGE  # the program may be a script
    ]


def files_of(script: str, folder: str, *, reads_scripts: bool = True) -> list[tuple[str, str]]:
    """Return an action and a path for each word that may name a file. The list is empty if the script only reads."""
    uses: list[tuple[str, str]] = []
    loop_paths: list[str] = []
    earlier_folders: list[str] = []
    for words, redirections in simple_commands(script):
        for action, name in redirections + (arguments_of(words) if words else []):
            pattern = os.path.join(glob.escape(folder), name)
            paths = glob.glob(pattern) or [os.path.join(folder, name)]
            if words[:1] == ["for"]:
                loop_paths += paths
            elif "$" in name and action != MAY_CHANGE:
                uses += [(DESTROYS, path) for path in loop_paths]
            uses += [(action, os.path.normpath(path)) for path in paths]
            if reads_scripts and name.endswith(".sh") and os.path.isfile(paths[0]):
                with open(paths[0], encoding="utf8", errors="replace") as file:
                    uses += files_of(file.read(), folder, reads_scripts=False)
        if words[:1] == ["pushd"]:
            earlier_folders.append(folder)
        if words[:1] in (["cd"], ["pushd"]):
            folder = os.path.join(folder, words[-1])
        elif words == ["popd"] and earlier_folders:
            folder = earlier_folders.pop()
    return uses


def script_of(command: object) -> str:
    """Return the text of a command that Python gives as a string or as a list of words."""
    if isinstance(command, (str, bytes)):
        return os.fsdecode(command)
    words = [os.fsdecode(word) for word in command]  # type: ignore[attr-defined]
    return words[2] if words[0].endswith("sh") and words[1:2] == ["-c"] else shlex.join(words)
