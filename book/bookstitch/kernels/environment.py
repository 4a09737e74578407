"""Finds the course's own Python (`bookstitch_python`), and says how to install a package there."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from itertools import takewhile
from pathlib import Path

from bookstitch import advice, git
from bookstitch.config.settings import Settings
from bookstitch.files import files

PROGRAMS = ("Scripts/python.exe", "python.exe") if sys.platform == "win32" else ("bin/python", "bin/python3")
LOCAL_ENVIRONMENTS = (".venv", "venv", ".pixi/envs/default")
REQUIREMENTS_NAMES = ("requirements.txt", "environment.yml", "environment.yaml")
PROBE_TIMEOUT_S = 30
PACKAGE_BY_MODULE = {  # the common packages that are not installed by the name that code imports
    "bs4": "beautifulsoup4",
    "cv2": "opencv-python",
    "dateutil": "python-dateutil",
    "dotenv": "python-dotenv",
    "otter": "otter-grader",
    "PIL": "pillow",
    "skimage": "scikit-image",
    "sklearn": "scikit-learn",
    "yaml": "pyyaml",
}


def find(root: Path) -> str:
    """Return the value of `bookstitch_python` for a course: the first of its `candidates` that has a kernel, or an empty string."""
    root = root.resolve()
    prefix = next(filter(has_kernel, candidates(root)), None)
    if prefix is None:
        return ""
    if prefix.is_relative_to(folders_up_to_repository(root)[-1]):
        return Path(os.path.relpath(prefix, root)).as_posix()
    return ("~" / prefix.relative_to(Path.home()) if prefix.is_relative_to(Path.home()) else prefix).as_posix()


def candidates(root: Path) -> list[Path]:
    """Return the environments that suit a course better than the one that builds the book, the best first.

    The author may have activated that one only for bookstitch. So it outranks only conda's `base`, unless it lies in the course.
    """
    local_prefixes = [folder / name for folder in folders_up_to_repository(root) for name in LOCAL_ENVIRONMENTS]
    conda = active_prefixes("CONDA_PREFIX")  # pixi sets it too
    chosen_conda = conda if os.environ.get("CONDA_DEFAULT_ENV") != "base" else []  # conda activates that one in every shell
    prefixes = [*active_prefixes("VIRTUAL_ENV"), *chosen_conda, *local_prefixes]
    tool_prefixes = [prefix for prefix in prefixes if builds_the_book(prefix) and prefix not in local_prefixes]
    course_prefixes = [prefix for prefix in prefixes if prefix not in tool_prefixes]
    ranking = dict.fromkeys([*course_prefixes, *tool_prefixes, *conda])
    better_prefixes = takewhile(lambda prefix: not builds_the_book(prefix), ranking)
    return list(filter(python_in, better_prefixes))


def active_prefixes(variable: str) -> list[Path]:
    """Return the folder that an environment variable names, if it is set."""
    value = os.environ.get(variable)
    return [Path(value).parent.resolve() / Path(value).name] if value else []  # `.venv` may be a link


def builds_the_book(prefix: Path) -> bool:
    return prefix.resolve() == Path(sys.prefix).resolve()


def has_kernel(prefix: Path) -> bool:
    python = python_in(prefix)
    return python is not None and has_module(python, "ipykernel")


def requirements_file(root: Path) -> Path | None:
    """Return the file that lists a course's packages: in its folder, in Binder's, or further up in its repository."""
    for folder in folders_up_to_repository(root):
        paths = [folder / subfolder / name for subfolder in ("", "binder", ".binder") for name in REQUIREMENTS_NAMES]
        if path := next(filter(lists_packages, paths), None):
            return path
    return None


def lists_packages(path: Path) -> bool:
    """Whether a file lists more than bookstitch. The `requirements.txt` that `init` writes does not."""
    try:
        lines = path.read_bytes().splitlines()
    except OSError:
        return False
    return any(line.strip() and not line.startswith((b"#", b"./vendor/bookstitch-")) for line in lines)


def folders_up_to_repository(root: Path) -> list[Path]:
    top = git.repository_top(root)
    return [root, *(folder for folder in root.resolve().parents if folder.is_relative_to(top))]


def python_in(prefix: Path) -> Path | None:
    return next(filter(os.path.isfile, (prefix / name for name in PROGRAMS)), None)


def prefix_of(python: Path) -> Path:
    return python.parent.parent if python.parent.name in ("bin", "Scripts") else python.parent


def has_module(python: Path, module: str) -> bool:
    program = f"import importlib.util, sys; sys.exit(not importlib.util.find_spec({module!r}))"
    try:
        # In its own folder, so that it imports nothing of the course's.
        subprocess.run([python, "-c", program], cwd=python.parent, capture_output=True, timeout=PROBE_TIMEOUT_S, check=True)
    except (OSError, subprocess.SubprocessError):
        return False
    return True


def configured_python(settings: Settings) -> Path | None:
    """Return the Python that `bookstitch_python` names, or None if the option is empty or this machine lacks that Python."""
    if not settings.python:
        return None
    # Links stay as they are: an environment's Python is a link to one without its packages.
    path = Path(os.path.normpath(settings.root / os.path.expanduser(settings.python)))  # noqa: PTH111 (pathlib's may raise)
    return path if os.path.isfile(path) else python_in(path)


def package_folders(settings: Settings) -> list[Path]:
    """Return the folders of the packages in the course's own environment, if it has one."""
    python = configured_python(settings)
    patterns = ("lib/python*/site-packages", "Lib/site-packages")
    return [folder for pattern in patterns for folder in prefix_of(python).glob(pattern)] if python else []


def activation_variables(settings: Settings) -> dict[str, str]:
    """Return the variables that make `!python` and `!pip` in a cell use the course's environment."""
    python = configured_python(settings)
    if python is None:
        return {}
    prefix = prefix_of(python)
    program_folders = dict.fromkeys(filter(Path.is_dir, [python.parent, prefix / "Scripts", prefix / "Library" / "bin"]))
    variables = {"PATH": os.pathsep.join([*map(str, program_folders), os.environ.get("PATH", os.defpath)])}
    if (prefix / "pyvenv.cfg").exists():
        variables["VIRTUAL_ENV"] = str(prefix)
    if (prefix / "conda-meta").exists():
        variables["CONDA_PREFIX"] = str(prefix)
    return variables


def installation_advice(settings: Settings, python: Path, module: str) -> str:
    """Say which Python lacks a module, and how to install the module or all the course's packages there."""
    own_modules = (path for path in files(settings.root) if path.match(f"{module}.py") or path.match(f"{module}/__init__.py"))
    if own_module := next(own_modules, None):  # an index may have a stranger's package of that name
        return f"{python} does not find {module}, but the course has {settings.name(own_module)}; list it in bookstitch_sources"
    installer = installer_for(python)
    command = advice.shell_line(*installer, PACKAGE_BY_MODULE.get(module, module))
    remedies = [f"{python} lacks the package that provides {module}; if the name is right, run `{command}`"]
    requirements = requirements_file(settings.root)
    if requirements and requirements.suffix == ".txt":
        remedies.append(f"install the course's packages with `{advice.shell_line(*installer, '-r', requirements)}` in that folder")
    elif requirements and (prefix_of(python) / "conda-meta").exists():
        command = advice.shell_line("conda", "env", "update", "--prefix", prefix_of(python), "--file", requirements)
        remedies.append(f"install the course's packages with `{command}`")
    elif requirements:
        remedies.append(
            f"make the course's environment with `{advice.shell_line('conda', 'env', 'create', '--file', requirements)}`"
        )
    installations = ", or ".join(remedies)
    if python != Path(sys.executable) or configured_python(settings):
        return installations
    if settings.python:
        return f"correct bookstitch_python, since there is no Python at {settings.python}. {installations}"
    return f"if the course has its own environment, name it in bookstitch_python. {installations}"


def installer_for(python: Path) -> list[str | Path]:
    """Return the start of the command that installs a package for a Python. An environment that uv has made has no pip."""
    config_file = prefix_of(python) / "pyvenv.cfg"
    if not config_file.is_file() or shutil.which("pip", path=python.parent):
        return [python, "-m", "pip", "install"]
    if b"\nuv = " in config_file.read_bytes():
        return ["uv", "pip", "install", "--python", python]
    return ["pip", "--python", python, "install"]
