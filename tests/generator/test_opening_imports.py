"""A warm parent imports only what a notebook imports before any other statement."""

import ast
import random

import pytest
from bookstitch.kernels.opening_imports import PACKAGES, opening_imports

EVERYTHING = ["matplotlib.pyplot", "numpy", "pandas"]


@pytest.fixture(autouse=True)
def home_without_style(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    monkeypatch.setenv("USERPROFILE", str(tmp_path / "home"))
    for name in ("MATPLOTLIBRC", "MPLCONFIGDIR", "XDG_CONFIG_HOME"):
        monkeypatch.delenv(name, raising=False)


def write(path, text=""):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text, "utf8")


@pytest.mark.parametrize(
    ("cells", "expected"),
    [
        (["import numpy as np\nimport pandas as pd", "import matplotlib.pyplot as plt"], EVERYTHING),
        (["# Set-up\r\n\r\nimport os, numpy as np  # arrays\r\nfrom pandas import (\r\n  Series,\r\n)"], ["numpy", "pandas"]),
        (['"""About\nit."""\nfrom __future__ import annotations\nfrom numpy import *'], ["numpy"]),
        (["%matplotlib inline"], ["matplotlib.pyplot"]),
        (["from matplotlib import cm, pyplot as plt"], ["matplotlib.pyplot"]),
        (["import matplotlib\nmatplotlib.use('pdf')\nimport matplotlib.pyplot"], ["matplotlib"]),
        (["import numpy\n%load_ext autoreload\nimport pandas"], ["numpy"]),
        (["import numpy, seaborn, pandas"], ["numpy"]),
        (["import os\nos.environ['OMP_NUM_THREADS'] = '1'", "import numpy"], []),
        (["import os; os.nice(1)\nimport numpy"], []),
        (["!pip install -U numpy", "import numpy"], []),
        (["%%script false\nimport numpy"], []),
        (["try:\n    import numpy\nexcept ImportError:\n    pass"], []),
        (["from . import numpy"], []),
        (["import sys\nsys.path.append(folder)\nimport numpy"], []),
    ],
)
def test_reading_stops_at_the_first_other_statement(tmp_path, cells, expected):
    assert opening_imports(cells, tmp_path, []) == expected


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({"rivers.py": "import matplotlib.pyplot as plt\nimport rivers"}, EVERYTHING),
        ({"week/rivers.py": "\ufeffimport matplotlib.pyplot as plt\ndef axes(): ..."}, ["matplotlib.pyplot", "numpy"]),
        ({"library/rivers/__init__.py": "import matplotlib.pyplot"}, EVERYTHING),
        ({"rivers.py": "import os\nos.environ['MPLBACKEND'] = 'svg'\nimport matplotlib.pyplot"}, ["numpy"]),
        ({"rivers.py": "", "week/rivers.py": ""}, ["numpy"]),
        ({"rivers.py": "", "week/numpy.py": ""}, []),
        ({"rivers.py": "", "week/sys.py": "print()"}, []),
    ],
)
def test_own_modules_count_as_part_of_the_notebook(tmp_path, files, expected):
    (tmp_path / "week").mkdir()
    for name, text in files.items():
        write(tmp_path / name, text)
    cell = "import sys\nsys.path.append('..')\nimport numpy\nimport rivers\nimport pandas"
    assert opening_imports([cell], tmp_path / "week", [tmp_path / "library"]) == expected


@pytest.mark.parametrize("name", ["matplotlibrc", "home/.config/matplotlib/matplotlibrc", "home/.config/matplotlib/stylelib/own"])
def test_matplotlib_is_left_out_if_it_would_read_a_file_of_the_authors(tmp_path, name):
    write(tmp_path / name)
    assert opening_imports(["import numpy\nimport matplotlib.pyplot"], tmp_path, []) == ["numpy"]


def imported_before_any_call(source):
    names = set()
    for statement in ast.parse(source).body:
        if any(isinstance(node, ast.Call) for node in ast.walk(statement)):
            break
        if isinstance(statement, ast.Import):
            names.update(alias.name for alias in statement.names)
        elif isinstance(statement, ast.ImportFrom):
            names.update([statement.module, *(f"{statement.module}.{alias.name}" for alias in statement.names)])
    return names


def test_scrambled_code_gives_no_package_that_python_would_not_import_first(tmp_path):
    pieces = [f"import {name}" for name in PACKAGES] + ["from matplotlib import ", "pyplot", " as x", ", os", "f()", "(", ")"]
    pieces += ['"""', "'", "\\", "#", ";", " ", "\r", "\r\n", *"\n" * 8]
    dice = random.Random(1)
    found_count = 0
    for _ in range(4000):
        source = "".join(dice.choices(pieces, k=dice.randint(1, 8)))
        packages = opening_imports([source], tmp_path, [])
        try:
            allowed_names = imported_before_any_call(source) if packages else set()
        except SyntaxError:  # such a cell fails either way
            continue
        assert allowed_names.issuperset(packages), source
        found_count += bool(packages)
    assert found_count > 100
