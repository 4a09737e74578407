"""Enters a run's changes into the `ledger`, and learns from them what kind of file each is.

A cache and a lesson that doubles its entries behave alike in their first run. So if the code may test for its file, the first rerun
finds that file in place, and shows which of the two it is. The author is asked only if an entry has doubled.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from bookstitch import git
from bookstitch.caching.traces import Version
from bookstitch.writes import doubling, vault
from bookstitch.writes.ledger import Ledger

DOUBLED = "has added the same entries again to"


class Change(NamedTuple):
    """One run's change to one whole."""

    before: dict[Path, Version]  # of each of its files
    adds: bool  # the run has opened it as a log, a database or a store
    continues: bool  # what the run has left builds on what it found
    is_anew: bool  # the run has replaced it without reading it, so this version stays if a page links to it
    is_output: bool  # this version stays even without a link: it is a figure, or a demo has made it anew
    is_answer: bool
    is_foreign: bool  # it is named as a cache, or lies outside the project
    is_tested_for: bool  # the code may test whether it exists
    is_read_first: bool  # it is a plain file, which the run has read before it wrote
    is_shown: bool  # a page may show its entries


def enter(ledger: Ledger, key: str, changes: Mapping[Path, Change], copies: vault.Copies) -> list[str]:
    """Note what a notebook's run has changed, and keep what it has replaced. Returns why its outputs must not be published."""
    with ledger.lock:
        updates = [Update(ledger, key, whole, change, copies) for whole, change in changes.items()]
        for update in updates:
            update.apply()
        if updates:
            ledger.save()
    doubled_names = sorted(ledger.settings.name(update.whole) for update in updates if update.needs_author)
    return [f"{DOUBLED} {', '.join(doubled_names)}"] if doubled_names else []


class Update:
    """The update of one history by one change."""

    def __init__(self, ledger: Ledger, key: str, whole: Path, change: Change, copies: vault.Copies) -> None:
        self.ledger = ledger
        self.key = key
        self.whole = whole
        self.change = change
        self.copies = copies
        self.found_version = vault.stamp_of(change.before)  # the version that the run has replaced
        self.history = ledger.current(whole, self.found_version)
        self.history.is_foreign = change.is_foreign
        self.is_left_alone = ledger.is_left_alone(whole)
        self.needs_author = False  # only she can say whether the run's outputs are right

    def apply(self) -> None:
        ledger = self.ledger
        history = self.history
        change = self.change
        is_from_this_pass = any(version and version[1] > ledger.began_ns for version in change.before.values())
        if self.found_version == history.original and is_from_this_pass:
            ledger.edited_files.add(self.whole)
        if change.continues and not (history.original or self.is_left_alone) and ledger.is_declared(self.whole):
            history.original = self.found_version
        self.keep_found_version()
        if change.continues and not self.is_left_alone:
            self.learn()
        elif not self.found_version and (history.is_made or not history.original):
            history.maker = self.key
            history.is_tested_for = change.is_tested_for
            if change.adds and not change.is_tested_for:
                history.note_adder(self.key)
        history.steps[self.key] = history.on_disk = vault.stamp_on_disk(self.whole)
        history.cache = history.cache and history.on_disk
        history.is_anew = change.is_anew
        if change.is_answer or not change.continues:
            history.answer_of = self.key if change.is_answer else ""
        old_step = ledger.old_steps.pop((self.key, self.whole), "")
        if old_step not in ("", history.original, *history.steps.values()):
            is_plain_output = history.is_made and not history.adders  # in Jupyter, the run would have overwritten it too
            vault.delete(ledger.settings, self.whole, old_step, only_if_same=not is_plain_output)
        ledger.written_wholes.add(self.whole)
        ledger.touched_files.update({self.whole, *change.before})

    def keep_found_version(self) -> None:
        """Keep it if the author or another notebook needs it, and decide whether hers comes back."""
        ledger = self.ledger
        history = self.history
        if self.found_version and self.found_version == history.original:
            is_kept = vault.keep(ledger.settings, self.change.before, self.copies)
            if self.is_left_alone or not is_kept:
                ledger.report_change(self.whole, self.found_version if is_kept else "")
                history.original = ""
        elif self.found_version not in ("", history.steps.get(self.key)) and not self.is_left_alone:
            vault.keep(ledger.settings, self.change.before, self.copies)
        is_made_anew = self.change.is_anew or history.starts_afresh
        if history.original and (self.change.is_output or (is_made_anew and self.whole in ledger.linked_files)):
            ledger.give_way(self.whole, self.key)

    def learn(self) -> None:
        """Learn from a run that has built on a whole whether that is a cache, or starts afresh, or needs the author's word."""
        history = self.history
        change = self.change
        is_declared = self.ledger.is_declared(self.whole)
        if self.found_version == history.original and history.maker != self.key and not (history.adders or history.cache):
            history.maker = ""  # she has taken over another notebook's file
        is_authors = self.found_version == history.original and (is_declared or history.maker not in self.ledger.notebooks)
        is_left_over = not is_authors and self.found_version not in self.ledger.earlier_versions(history, self.key)
        is_guarded = change.is_tested_for and (history.is_tested_for or not history.maker)
        may_be_cache = is_guarded and change.is_read_first and not is_declared and self.key not in history.adders
        is_log = change.adds and not may_be_cache
        copy = self.copies.get((self.whole, change.before.get(self.whole)))
        is_confirmed = is_authors and is_declared and not (copy and git.differs_from_index(self.whole, copy.path))
        may_be_old_output = is_left_over or (is_authors and change.is_shown and not is_confirmed)
        growth = doubling.compare(copy.path, self.whole) if copy and (may_be_cache or may_be_old_output) else doubling.NO_GROWTH
        is_doubled = growth.repeated_share > (0.5 if may_be_cache else 0)  # two long answers may have a line in common

        if is_left_over and (is_log or (is_doubled and not history.maker)):
            name = self.ledger.settings.name(self.whole)
            self.ledger.reasons_to_run[self.key] = f"it has continued {name}, and starts without its additions from now on"
            history.note_adder(self.key)
        elif is_doubled and may_be_old_output:
            self.needs_author = history.is_doubted = True
        elif may_be_cache and not is_doubled:
            if growth.is_extended:
                history.cache = self.found_version
                history.original = "" if history.maker else history.original
        elif change.adds:
            history.note_adder(self.key)
