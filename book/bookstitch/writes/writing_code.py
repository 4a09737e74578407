"""The one guess at what code writes, for the questions that no record can answer.

Those are what a notebook will write when it runs, what a saved notebook once wrote, and whether a change that the tracer did not
see comes from the notebook or from its author.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from bookstitch.caching import shell_commands
from bookstitch.caching.file_tracer import DATA_READERS, PICTURE_READERS
from bookstitch.notebooks import named_files
from bookstitch.notebooks.discovery import Notebook

# An unnamed group has the name of the written file. The group `hidden` is a write that may hit any file, unseen.
WRITING_CODE = re.compile(
    r"""
    # Writes that spell out their file.
      ^[ \t]*%%(?:writefile|file)\ +(?:-a\ +)?["']?([^"'\n]+)
    | ^[ \t]*![^;&|>\n]*>+\ *([\w./-]+)\ *$
    | \bopen\(\s*[rf]?["']([^"'\n]+)["'],\s*(?:mode\ ?=\ ?)?["'][wax]
    | ["']([^"'\n]+)["']\)\.write_(?:text|bytes)\(
    | (?:save|write(?!_text|_bytes)|export|sink_|dump|tofile|urlretrieve|\.to_)[\w.]{0,20}
      \(\s*(?:[\w.]+,\s*)?(?:\w+\ ?=\ ?)?[rf]?["']([^"'\n]+\.[A-Za-z]\w*)["']\s*[,)]
    | (?:\bsavefig|(?<=np\.)savez?)\(\s*["']([\w/-]+)["']\s*[,)]

    # Writes that the tracer sees or that go into `stores`, and commands that leave the book's files alone.
    | \b(?:dump|tofile|touch|mkdir|makedirs|unlink|urlretrieve|extractall|write_text|write_bytes)\(
    | \bopen\((?:[^()\n]*,)?\ *(?:mode\ ?=\ ?)?["'](?:[wax][bt]?\+?|rb?\+)["']
    | \b(?:os\.(?:remove|rename|replace)|shutil|sqlite3|durable\.open|plyvel|rocksdict)\b
    | ^[ \t]*(?:%(?:run|store|mkdir)\b|!\ *(?:cat|head|tail|ls|wc|grep|echo|sleep|pip)\b[^;&|>\n]*$)

    | (?P<hidden>
          ^[ \t]*(?:(?:\w+\ *=\ *)?!(?!=)|%(?:rm|cp|mv|sx|system)\b).*
        | ^[ \t]*%%(?:bash|sh|script|perl|ruby|cmd|R)\b(?s:.*)
        | \b(?:system\((?!\))|popen\(|subprocess\b).*
        | (?:,|mode\ ?=)\ *["'](?:[wax][bt]?\+?|rb?\+)["']\ *(?:\)|,\ *\w+=)
        | (?:[Ss]ave|[Ww]rite|export|download|sink_)[\w.]{0,20}\(
        | \.to_(?:csv|json|pickle|parquet|feather|excel|hdf|sql|netcdf|zarr|file)\(
        | \b(?:shelve|duckdb|attach|ATTACH)\b
      )
    """,
    re.VERBOSE | re.MULTILINE,
)
# One group has the name of a database, a store or a log.
ADDING_CODE = re.compile(
    r"""
      \b(?:(?:durable|shelve)\.open|(?:sqlite3|duckdb)\.connect|plyvel\.DB|Rdict|FileHandler)
      \(\s*(?:Path\()?["'](?!:?memory:)(?:\w{3,}:)?([^"'\n]+)
    | \b(?:sqlite|duckdb):///([\w./-]+)
    | ["']([^"'\n]+)["'](?:\)\.open\(|,\s*|,[^()\n]*\bmode\ ?=\ ?)["']a[bt]?\+?["']\s*[,)]
    | \bbasicConfig\([^()]*\bfilename\ ?=\ ?["']([^"'\n]+)
    | ^[ \t]*(?:![^\n]*>>|%%(?:writefile|file)\ +-a)\ *([\w./-]+)
    """,
    re.VERBOSE | re.MULTILINE,
)
# Code that tests whether a file exists, or deletes one, may look after what its last run has left.
MINDS_EARLIER_FILES = re.compile(
    r"\b(?:exists|is_?(?:file|dir)|unlink|rmtree|os\.remove)\(|FileNotFound|\brm |(?:\[|test) (?:! )?-[defs] "
)
SHELL_LINE = re.compile(r"\s*(?:\w+ *= *)?!")
COMMAND = re.compile(rf"{SHELL_LINE.pattern}|\s*%|system|popen|subprocess")  # the start of a hidden write that is a command
NAME_CHARS_MAX = 60  # a longer string is probably no name, and the system may refuse to look for it
ADDED_SUFFIXES = {"savefig": ".png", "save": ".npy", "savez": ".npz"}  # to a name without one
COMMENT_LINE = re.compile(r"^[ \t]*#.*", re.MULTILINE)
NAMED_STRING = re.compile(r"""^[ \t]*(\w+) *= *(?:[\w.]*Path\()?(["'][^"'\n]+["'])""", re.MULTILINE)


class Writes(NamedTuple):
    """The writes that some code seems to have."""

    exist: bool
    targets: set[str]  # the names of the files that they spell out
    fresh_targets: set[str]  # those that the code neither appends to, nor mentions before it writes them
    hidden: list[str]  # the text of each write that may hit any file, unseen


def writes_in(sources: Iterable[str]) -> Writes:
    has_writes = False
    targets = set()
    fresh_targets = set()
    hidden_writes = []
    earlier_code = ""
    for source in sources:
        code = COMMENT_LINE.sub("", source)
        for match in WRITING_CODE.finditer(code):
            has_writes = True
            if match["hidden"]:
                hidden_writes.append(match["hidden"])
            elif match.lastindex:
                target = match[match.lastindex].strip()
                target += "" if "." in target else ADDED_SUFFIXES.get(match[0].partition("(")[0], "")
                targets.add(target)
                appends = match[0].endswith(("'a", '"a')) or " -a " in match[0] or ">>" in match[0]
                if not appends and target not in earlier_code + code[: match.start(match.lastindex)]:
                    fresh_targets.add(target)
        earlier_code += code
    return Writes(has_writes, targets, fresh_targets, hidden_writes)


def sources_with_modules(demo: Notebook) -> list[str]:
    """Return the code of a notebook's cells, and of the course's modules that it uses."""
    sources = [cell["source"] for cell in demo.code_cells]
    modules = named_files.modules_among(named_files.in_code(demo.path.parent, sources, only_modules=True))
    return sources + [path.read_text("utf8", "replace") for path in modules]


def with_names_spelled_out(demo: Notebook, sources: list[str]) -> list[str]:
    """Return some of a notebook's code with `"out.csv"` in the place of `OUT`, if any cell says `OUT = "out.csv"`."""
    string_by_variable = dict(NAMED_STRING.findall("\n".join(cell["source"] for cell in demo.code_cells)))
    return [re.sub(r"\w+(?=\s*[,)])", lambda word: string_by_variable.get(word[0], word[0]), source) for source in sources]


def may_write(demo: Notebook) -> bool:
    sources = sources_with_modules(demo)
    return writes_in(sources).exist or any(map(ADDING_CODE.search, sources))


def added_files(demo: Notebook) -> set[Path]:
    """Return the databases, stores and logs that a notebook seems to open, whether they exist or not."""
    sources = with_names_spelled_out(demo, [COMMENT_LINE.sub("", source) for source in sources_with_modules(demo)])
    names = {"".join(groups) for source in sources for groups in ADDING_CODE.findall(source)}
    if any("shelve" in source for source in sources):  # its engines add a suffix
        names |= {name + suffix for name in names for suffix in (".dat", ".db")}
    return {Path(os.path.normpath(demo.path.parent / name)) for name in names if len(name) <= NAME_CHARS_MAX}


def minds_earlier_files(demo: Notebook) -> bool:
    return any(map(MINDS_EARLIER_FILES.search, sources_with_modules(demo)))


def is_likely_unseen(sources: list[str], writes: Writes) -> bool:
    """Whether one of the hidden writes is a writing command, or may be a call of native code."""
    commands = [write.partition("!")[2] if SHELL_LINE.match(write) else write for write in writes.hidden if COMMAND.match(write)]
    has_command = any(shell_commands.files_of(command, os.curdir) for command in commands)
    words = set(re.findall(r"\w+", "\n".join(sources))) if writes.hidden else set()
    return has_command or not words.isdisjoint({*DATA_READERS, *PICTURE_READERS, "pyarrow"})


def target_files(demo: Notebook, targets: Iterable[str]) -> set[Path]:
    """Return the existing files that the targets of a notebook's writes stand for."""
    return {path for name in targets for path in named_files.matches(demo.path.parent, name) if os.path.isfile(path)}
