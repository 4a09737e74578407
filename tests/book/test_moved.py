"""Every module path that `bookstitch` has had still imports."""

import importlib
import subprocess
import sys

import pytest

pytest.importorskip("myst_nb", reason="the extra `book` is not installed")

RELEASED = """
    ansi books bytecode cell demos digest drawn edition excerpt execute exercise extension files forms gallery inputs kernel leaks
    links live marker markup mystmd options outputs pages parcel preview problems project rawhtml render running selection settings
    stage state stitch terminal web witness wrap
"""


def test_every_released_path_gives_the_module_itself():
    for name in RELEASED.split():
        module = importlib.import_module(f"bookstitch.{name}")
        assert module is sys.modules[module.__spec__.name]


@pytest.mark.slow
def test_pydoc_describes_a_directive_by_its_short_path():
    done = subprocess.run([sys.executable, "-m", "pydoc", "bookstitch.terminal"], capture_output=True, text=True, check=True)
    assert "@kill TEXT" in done.stdout
