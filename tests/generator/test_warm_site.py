"""A warm parent changes no byte of a site, with the newest and the oldest packages that it serves."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from bench.courses import RiverCourse
from bookmaker import code
from bookstitch.adoption.course import adopt
from lessons import Lessons

pytestmark = [pytest.mark.slow, pytest.mark.skipif(sys.platform != "linux", reason="only Linux has warm parents")]


def site_of_rivers(root, python, **variables):
    shutil.rmtree(root, ignore_errors=True)
    root.mkdir()
    RiverCourse(7).write(root)
    adopt(root)
    with (root / "conf.py").open("a") as conf:
        conf.write(f"bookstitch_python = {str(python)!r}\n")
    command = [sys.executable, "-m", "bookstitch", "build", "-W"]
    subprocess.run(command, cwd=root, env=os.environ | variables, check=True)
    site = root / "_build/html"
    return {path.relative_to(site): path.read_bytes() for path in site.rglob("*") if path.is_file()}


@pytest.mark.parametrize("versions", ["installed", "oldest"])
def test_site_is_the_same_with_and_without_a_parent(tmp_path, versions):
    python = Path(sys.executable)
    if versions == "oldest":  # from the network
        from bookstitch.kernels.fork_server import OLDEST_VERSIONS

        pins = [f"{name}=={major}.{minor}.*" for name, (major, minor) in OLDEST_VERSIONS.items()]
        subprocess.run([sys.executable, "-m", "venv", tmp_path / "oldest"], check=True)
        python = tmp_path / "oldest/bin/python"
        subprocess.run([python, "-m", "pip", "install", "-q", *pins], check=True)
    course = Lessons(tmp_path / "course", options={"python": str(python)})
    course.chapter("lesson", code("import pandas, matplotlib.pyplot\nprint('--parent' in open('/proc/self/cmdline').read())"))
    course.execute()
    assert course.printed("lesson") == "True"
    warm_site = site_of_rivers(tmp_path / "rivers", python)
    cold_site = site_of_rivers(tmp_path / "rivers", python, PYTHONPATH="relative")  # no parent serves with such a path
    assert any(path.suffix == ".png" and path.parts[0] == "_images" for path in warm_site)
    assert [path for path in warm_site | cold_site if warm_site.get(path) != cold_site.get(path)] == []
