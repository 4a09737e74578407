"""Works out which files one run of a notebook has changed, for `originals` and for its `run_record`.

The tracer sees each write of Python code, and copies the file first. It is blind to native code, commands and other languages.
Their writes are found by comparing the book's files before and after the run. But the author may save a file meanwhile, so an
unseen change to one of the author's files counts as the run's only if the file is a *suspect*:

- a write in the code spells out its name (`writing_code`), or
- a command that may write was given the file, or
- the code names the file and has a write that may hit any file, and the run did go where the tracer is blind.

A file stops being a suspect if it changes during a cell that cannot have written it. If the run has written to one of the
`stores`, every change there is the run's.
"""

from __future__ import annotations

import os
import re
import time
from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path

from bookstitch.assignments.public_version import is_assignment, read_marks
from bookstitch.caching import file_tracer, store
from bookstitch.caching.file_tracer import version_of
from bookstitch.caching.traces import Trace, Version
from bookstitch.files import files
from bookstitch.notebooks import named_files
from bookstitch.notebooks.discovery import Notebook
from bookstitch.writes import backups, stores, writing_code
from bookstitch.writes.originals import Originals, versions_in_book
from bookstitch.writes.restore import Change, is_page
from bookstitch.writes.verdicts import Verdicts

LARGE_PRODUCT_BYTES = 100_000_000  # the tracer does not copy a larger file that a run has made, such as a model
NATIVE_ENGINE = re.compile(r"\b(?:plyvel|rocksdict)\b")
WORD = re.compile(r"[\w./*-]+")


def first_solution_number(demo: Notebook) -> int:
    """Return the number of the first code cell that students do not get as it is, or the number after the last cell's."""
    cells = demo.content["cells"]
    verdicts = read_marks(demo.content, solutions=False) if is_assignment(demo.content) else []
    for number, (cell, verdict) in enumerate(zip(cells, verdicts, strict=False), 1):
        if cell["cell_type"] == "code" and (verdict.role == "gap" or verdict.has_secret_output):
            return number
    return len(cells) + 1


class RunWatch:
    """One run, from before its kernel starts. `changes` is complete after `finish`."""

    def __init__(self, originals: Originals, demo: Notebook, trace_log: Path, *, is_python: bool) -> None:
        self.originals = originals
        self.settings = originals.settings
        self.demo = demo
        self.is_python = is_python
        self.is_assignment = is_assignment(demo.content)
        self.first_solution_number = first_solution_number(demo)
        self.trace = Trace(self.settings, trace_log)
        self.verdicts = Verdicts(self)
        self.changes: dict[Path, Change] = {}
        self.unexplained_files: set[Path] = set()  # they changed during the run, and may be the author's work
        self.public_versions: dict[Path, Version] | None = None  # of the changed files, when the first solution began
        originals.prepare_second_run(demo.key)
        self.sources = writing_code.sources_with_modules(demo)
        self.writes = writing_code.writes_in(self.sources)
        self.relatively_named_files = set(named_files.in_code(demo.path.parent, self.sources))
        self.may_write_anywhere = bool(self.writes.hidden) or not is_python
        self.compares_book = self.writes.exist or self.is_assignment or not is_python
        self.targets: set[Path] = set()  # the files that writes spell out
        self.command_files: set[Path] = set()  # the files that commands mention
        self.named_files: set[Path] = set()  # both kinds, and all others that the code names
        self.versions_before = self.look_at_files()
        last_known_versions = originals.first_versions | {change.path: change.after for change in originals.changes()}
        self.earlier_versions = ({} if self.compares_book else last_known_versions) | self.versions_before  # of the whole book
        self.found_leftovers = originals.leftovers.current()
        self.added_files = writing_code.added_files(demo)
        self.used_stores: set[Path] = set()  # those that the run has opened, or that its code names
        self.store_files: set[Path] = set()  # the engines' own files, of the stores that the run has changed
        self.continued_stores: set[Path] = set()  # the folders among those stores that the run has neither made nor replaced
        self.suspects = set(filter(self.could_be_suspect, self.named_files))
        self.edited_files: set[Path] = set()  # they were suspects, until the author saved them
        self.cell_versions: dict[Path, Version] = {}  # of the suspects, before the current cell
        self.earlier_command_count = 0  # of the writing commands before that cell
        self.began_ns = time.time_ns()

    @property
    def variables(self) -> dict[str, str]:
        """The variable that tells the kernel's tracer which files to copy, and where."""
        book_folder = f"{self.settings.root}{os.sep}"
        foreign_folders = [prefix.replace("/", os.sep) for prefix in store.foreign_folders(self.settings)]
        skipped_folders = [prefix for prefix in foreign_folders if not book_folder.startswith(prefix)]
        skipped_folders += [f"{path}{os.sep}" for path in list(self.originals.products) if self.is_large_product(path)]
        lines = [str(backups.pending_folder(self.settings)), book_folder, str(self.began_ns), *skipped_folders]
        return {file_tracer.BACKUP_VARIABLE: "\n".join(lines)}

    def is_large_product(self, path: Path) -> bool:
        version = self.earlier_versions.get(path)
        is_large = version is not None and version[0] > LARGE_PRODUCT_BYTES
        return is_large and not self.verdicts.may_be_authors(path, version) and not stores.store_of(path, {})

    @property
    def is_traced(self) -> bool:
        return self.is_python and file_tracer.KERNEL in self.trace.kinds

    @property
    def is_blind(self) -> bool:
        """Whether the run has done anything that the tracer cannot follow."""
        return not self.is_traced or not self.trace.kinds.isdisjoint([file_tracer.GROUP, file_tracer.COMMAND])

    @property
    def may_have_missed_writes(self) -> bool:
        return self.is_blind or self.may_write_anywhere

    def look_at_files(self) -> dict[Path, Version]:
        """Find the files that the code names, and return the versions of all the files that are compared."""
        versions = versions_in_book(self.settings) if self.compares_book else {}
        self.targets |= self.files_called(self.writes.targets, versions)
        self.command_files |= self.files_called(WORD.findall("\n".join(self.writes.hidden)), versions)
        names = {name for source in self.sources for name in named_files.names_in(source)}
        self.named_files |= self.targets | self.command_files | self.files_called(names, versions)
        return versions | {path: version_of(path) for path in self.named_files - versions.keys()}

    def files_called(self, names: Iterable[str], book_files: Iterable[Path]) -> set[Path]:
        """Return the files that these names may stand for. A name that leads nowhere may count from another folder."""
        folder = self.demo.path.parent
        paths: set[Path] = set()
        stray_names = set()
        for name in set(names):
            is_absolute_file = Path(name).is_absolute() and os.path.isfile(name)
            matches = [Path(os.path.normpath(name))] if is_absolute_file else named_files.matches(folder, name)
            paths.update(path for match in matches if not folder.is_relative_to(match) for path in files(match))
            if not matches:
                stray_names.add(Path(name).name)
        paths.update(path for path in book_files if path.name in stray_names)
        foreign_prefixes = store.foreign_folders(self.settings)
        return {path for path in paths if path != self.demo.path and store.is_authors_path(self.settings, path, foreign_prefixes)}

    def could_be_suspect(self, path: Path) -> bool:
        if path in self.targets:
            return True
        if not self.writes.hidden and (self.is_python or not self.writes.exist):
            return False
        is_edited_at_any_time = path.suffix == ".py" or is_page(path)
        return path in self.command_files or not is_edited_at_any_time

    def add_arguments(self) -> None:
        """Make suspects of the files that commands were given, now that the variables in those commands are filled in."""
        self.trace.catch_up()
        for path in self.trace.arguments.keys() - self.command_files - {self.demo.path}:
            argument = self.trace.arguments[path]
            if argument.changed_ns < self.began_ns:  # or else the run may have made it
                self.versions_before.setdefault(path, argument.version)
                self.earlier_versions.setdefault(path, argument.version)
            self.command_files.add(path)
            self.named_files.add(path)
            if path not in self.edited_files:
                self.suspects.add(path)

    def has_written_unseen(self, path: Path) -> bool:
        """Whether a change that the tracer did not see counts as this run's."""
        version = self.versions_before.get(path)
        if path in self.targets:
            return True
        if stores.store_of(path, self.earlier_versions) not in (None, *self.used_stores):  # a demo beside this one has it open
            return False
        if version is None or self.originals.product_at(path, version):  # no file of the author's is at stake
            if path in self.trace.arguments or (path in self.named_files and self.may_write_anywhere):
                return True
            may_be_its_work = self.is_blind and (self.may_write_anywhere or self.is_assignment)
            return may_be_its_work and not is_page(path)
        is_running_script = path.suffix == ".py" and self.trace.first_reads.get(path) == version
        return path in self.suspects and self.is_blind and not is_running_script

    def may_have_missed_edit(self, path: Path) -> bool:
        """Whether the author has saved a file that the run may have read unseen."""
        if not self.is_blind or path in self.changes:
            return False
        return self.versions_before.get(path) not in (None, version_of(path))

    def version_before_write(self, path: Path) -> Version:
        """Return what a traced write has replaced. Native code or the author may have written that earlier in the run."""
        write = self.trace.first_writes[path]
        if write.version and write.changed_ns < self.began_ns:
            return write.version
        if path in self.store_files:
            return self.earlier_versions.get(path)
        if self.versions_before.get(path):
            return self.versions_before[path] if self.is_blind and self.has_written_unseen(path) else write.version
        # The file is new since the run began. It is the author's only if the run cannot have made it unseen.
        is_temporary = self.is_blind or not path.is_relative_to(self.settings.root) or not os.path.exists(path)
        return None if is_temporary and path not in self.originals.first_versions else write.version

    def has_used(self, path: Path) -> bool:
        is_named = path in self.named_files or stores.whole_of(path, {}) in self.added_files
        return is_named or path in self.store_files or path in self.trace.first_writes

    def has_written_store(self, paths: set[Path]) -> bool:
        """Whether the files of a store have changed, and not by the author while the run only read them."""
        changed_paths = {path for path in paths if version_of(path) != self.earlier_versions.get(path)}
        if not changed_paths:
            return False
        old_paths = set(filter(self.earlier_versions.get, paths))
        if not old_paths or not paths.isdisjoint(self.trace.first_writes):
            return True
        has_native_engine = any(NATIVE_ENGINE.search(source) for source in self.sources)
        return has_native_engine or any(map(self.has_written_unseen, changed_paths & old_paths))

    def find_stores(self) -> None:
        used_paths = {*self.trace.first_reads, *self.trace.first_writes, *self.named_files}
        self.used_stores = set(stores.stores_among(used_paths, self.earlier_versions).values())
        for used_store in self.used_stores:
            paths = stores.engine_files(used_store, self.earlier_versions).union(stores.parts_of(used_store))
            if not self.has_written_store(paths):
                continue
            self.store_files |= paths
            if any(version_of(path) == self.earlier_versions.get(path) for path in stores.first_files(used_store)):
                self.continued_stores.add(used_store)

    def find_changes(self, compared_paths: Iterable[Path]) -> None:
        replaced_versions = {path: self.earlier_versions.get(path) for path in self.store_files}
        replaced_versions |= {path: self.version_before_write(path) for path in self.trace.first_writes}
        for path in compared_paths:
            version = self.versions_before.get(path)
            if version_of(path) != version and self.has_written_unseen(path):
                replaced_versions.setdefault(path, version)
        versions_by_whole: dict[Path, dict[Path, Version]] = defaultdict(dict)
        for path, before in replaced_versions.items():
            if path in self.store_files and (before or version_of(path)):
                versions_by_whole[stores.whole_of(path, self.earlier_versions)][path] = before
            elif version_of(path) != before:
                versions_by_whole[path][path] = before
        self.changes = {
            change.path: change for versions in versions_by_whole.values() for change in self.verdicts.changes_of(versions)
        }
        self.originals.note_changes(self.demo.key, self.changes)

    def find_all_changes(self) -> None:
        versions = dict.fromkeys(self.versions_before) | self.look_at_files()
        changed_files = {path for path, version in versions.items() if version != self.versions_before.get(path)}
        self.find_stores()
        self.find_changes(changed_files)
        self.unexplained_files = changed_files - self.changes.keys()

    def clear_edited_suspects(self) -> None:
        """A file that has changed during a cell which cannot write it was saved by the author."""
        has_calls = not all(write.lstrip().startswith(("!", "%")) for write in self.writes.hidden)
        may_write_natively = not self.is_traced or (has_calls and file_tracer.GROUP in self.trace.kinds)
        commands = self.trace.writing_commands[self.earlier_command_count :]
        if not may_write_natively and file_tracer.ANY_FILE not in commands:
            changed_files = {path for path, version in self.cell_versions.items() if version_of(path) != version}
            self.edited_files |= changed_files - self.trace.recent_arguments
            self.suspects -= self.edited_files

    def before_cell(self, cell_number: int) -> None:
        """Note the changes so far, in case the build is killed."""
        self.add_arguments()
        self.clear_edited_suspects()
        self.cell_versions = {path: version_of(path) for path in self.suspects}
        self.trace.recent_arguments.clear()
        self.earlier_command_count = len(self.trace.writing_commands)
        if cell_number >= self.first_solution_number and self.public_versions is None:
            self.find_all_changes()
            self.public_versions = {path: version_of(path) for path in (*self.changes, *self.unexplained_files)}
        else:
            self.find_changes(self.targets | self.command_files)

    def finish(self) -> None:
        """Note all the changes, once the kernel has gone."""
        self.add_arguments()
        self.clear_edited_suspects()
        self.find_all_changes()
        if self.may_have_missed_writes:
            self.originals.may_have_missed_writes = True
