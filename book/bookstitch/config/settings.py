"""The options of a book, as one frozen value that every other module takes.

Paths are resolved against the book's source folder.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from bookstitch.config.options import DEFAULTS, invalid_value_problems, unknown_option_problems
from bookstitch.files import RESULTS_MARK
from bookstitch.messages import translate
from bookstitch.problems import BookError

WORKERS_MAX = 4  # a kernel takes 100 MB and most of a core while it starts


@dataclass(frozen=True)
class Settings:
    """Where the notebooks are, how they run, and where results are kept."""

    root: Path
    cache: Path
    notebooks: Path
    timeout_s: float = 60.0
    workers: int = 1
    parameters: Mapping[str, Any] = field(default_factory=dict)
    sources: tuple[Path, ...] = ()
    allow_unused: bool = False
    web: Path | None = None
    live: Path | None = None
    committed_folder: Path | None = None  # the folder of results, if they are meant to be committed
    saved: tuple[int | str, ...] = ()  # numbers, paths and patterns
    leaks: tuple[str, ...] = ()
    lookalikes: str = "close"
    label: str = "Demo"
    style: bool = True
    pages: frozenset[Path] = frozenset()  # the files in the folder of notebooks that are pages of the book
    gallery: Path | None = None
    packages: tuple[str, ...] = ()  # requirements for the browser's Python
    distribution: str | bool = ""  # the address of a folder, or True for that of Pyodide's makers
    launch: tuple[str, ...] = ()  # the services in which a reader can open a demo
    repository: str = ""
    pdf: str = ""  # the name of its file in the site
    handouts: Mapping[str, list[str]] = field(default_factory=dict)  # the captions and page names of each, by its file name
    subtitle: str = ""
    chapters: bool = False  # whether bookstitch, and not MyST-NB, runs the notebooks that are pages
    falls_back: bool = False  # whether a notebook that cannot run shows its saved outputs, instead of stopping the build
    assignments: str = ""  # one of `options.ASSIGNMENTS`, or empty if the author has not chosen
    run: bool | str = True  # whether chapters are executed; "auto" or "empty" for only those that lack outputs
    python: str = ""  # the Python of the notebooks, or its environment, as the author wrote it; empty for the one that builds
    public: tuple[str, ...] = ()  # files, folders and patterns that may be published although a rule of `privacy` holds them back
    private: tuple[str, ...] = ()  # files, folders and patterns that the author holds back
    hides_unlisted: bool = False  # whether every notebook and text that is not a page is private
    withheld: Mapping[Path, str] = field(default_factory=dict)  # the unlisted pages and solutions' files, with their reasons

    @classmethod
    def make(cls, root: Path, build_folder: Path, options: Mapping[str, Any], config_name: str = "_config.yml") -> Settings:
        """Build settings from `bookstitch_*` options without their prefix.

        Results go below ``build_folder``. Messages name the configuration file ``config_name``.
        """
        if problems := [*unknown_option_problems(options), *invalid_value_problems(options)]:
            raise BookError(f"{config_name}: bookstitch_{problem}" for problem in problems)
        values = {**DEFAULTS, **options}
        sources = [values["sources"]] if isinstance(values["sources"], str) else values["sources"]
        missing_sources = [source for source in sources if not (root / source).exists()]
        if missing_sources:
            raise BookError(f"{config_name}: bookstitch_sources: there is no {source}" for source in missing_sources)
        if values["gallery"] and not (root / values["gallery"]).is_dir():
            raise BookError([f"{config_name}: bookstitch_gallery: there is no folder {values['gallery']}"])
        if {"colab", "binder"} & set(values["launch"]) and not values["repository"]:
            raise BookError(
                [f"{config_name}: bookstitch_launch: Colab and Binder open a notebook on GitHub; set bookstitch_repository"]
            )
        if values["pdf"] in values["handouts"]:
            raise BookError([f"{config_name}: bookstitch_handouts: {values['pdf']} is the name of bookstitch_pdf; choose another"])
        return cls(
            root=root,
            cache=build_folder / ".bookstitch",
            notebooks=Path(os.path.normpath(root / values["notebooks"])),
            timeout_s=float(values["timeout"]),
            workers=int(values["workers"]) or min(WORKERS_MAX, os.cpu_count() or 1),
            parameters=dict(values["parameters"]),
            sources=tuple((root / source).resolve() for source in sources),
            allow_unused=bool(values["allow_unused"]),
            web=(root / values["web"]).resolve() if values["web"] else None,
            live=(root / values["live"]).resolve() if values["live"] else None,
            committed_folder=results_folder(root, values["results"], config_name),
            packages=tuple(values["packages"]),
            distribution=values["distribution"],
            launch=tuple(values["launch"]),
            repository=values["repository"],
            pdf=values["pdf"],
            handouts={name: [parts] if isinstance(parts, str) else list(parts) for name, parts in values["handouts"].items()},
            subtitle=values["subtitle"],
            chapters=values["chapters"],
            hides_unlisted=values["unlisted"] == "private",
            run=values["run"],
            python=values["python"],
            public=tuple(values["public"]),
            private=tuple(values["private"]),
            falls_back=values["on_error"] == "saved",
            assignments=values["assignments"],
            saved=tuple(values["saved"]),
            leaks=tuple(values["leaks"]),
            lookalikes=values["lookalikes"],
            label=options.get("label", translate("Demo")),
            style=values["style"],
            gallery=Path(os.path.normpath(root / values["gallery"])) if values["gallery"] else None,
        )

    @property
    def guards_solutions(self) -> bool:
        """Whether a solution that cannot be taken out stops the build. A book that sets neither option is only told."""
        return bool(self.assignments) or self.chapters

    @property
    def pdf_names(self) -> list[str]:
        """The file names of the whole book's PDF, if there is one, and of the handouts."""
        return [name for name in (self.pdf, *self.handouts) if name]

    @property
    def python_path(self) -> tuple[Path, ...]:
        """The folders that notebooks, commands and directives all import the sources from."""
        folders = [importable_from(source) for source in self.sources]
        return tuple(dict.fromkeys(folder for folder in folders if folder is not None))

    def name(self, path: Path) -> str:
        """A path as messages show it: relative to the book, with forward slashes, and the same on every machine."""
        try:
            return Path(os.path.relpath(path, self.root)).as_posix()
        except ValueError:  # it is on another drive
            return path.as_posix()


def results_folder(root: Path, name: str, config_name: str) -> Path | None:
    """Return the folder that `bookstitch_results` names. Raises `BookError` if it holds the author's files, which it would hide."""
    if not name:
        return None
    folder = Path(os.path.normpath(root / name))
    other_files = [path for path in folder.glob("[!.]*") if path.suffix != ".json"]
    if folder.is_file() or (other_files and not (folder / RESULTS_MARK).exists()):
        raise BookError([f"{config_name}: bookstitch_results: {name} holds other files; name a new folder, such as _results"])
    return folder


def importable_from(source: Path) -> Path | None:
    """Return the parent of a package or module, the folder itself if it holds packages (`src`), or None for anything else."""
    if source.is_file() and source.suffix != ".py":
        return None
    folder = source.parent if source.is_file() else source
    if not (folder / "__init__.py").exists():
        if (folder / "src").is_dir():
            folder /= "src"
        return folder if any(folder.glob("*.py")) or any(folder.glob("*/*.py")) else None
    while (folder / "__init__.py").exists():
        folder = folder.parent
    return folder


def pythonpath(folders: Iterable[Path]) -> dict[str, str]:
    """The PYTHONPATH variable for another process: these folders, then its current value. Empty if both are empty."""
    entries = [str(folder) for folder in folders]
    if inherited_path := os.environ.get("PYTHONPATH"):
        entries.append(inherited_path)
    return {"PYTHONPATH": os.pathsep.join(entries)} if entries else {}
