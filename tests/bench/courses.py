"""The made-up courses that `generator` builds. Their notebooks are saved without outputs."""

from __future__ import annotations

import json
import math
import random
from abc import ABC, abstractmethod
from pathlib import Path

PROSE = (
    "A gauge reports the *mean* flow $Q$ of each day.\n\n- What is the unit?\n- Which days are `NaN`?\n\n"
    "$$\\bar Q = \\frac{1}{n}\\sum_i Q_i$$"
)
PLAIN_CODE = ["squares = [n * n for n in range(10)]", "sum(squares)"]
MODULE = """import matplotlib.pyplot as plt

def axes(title):
    _, ax = plt.subplots(figsize=(6, 3))
    ax.set_title(title)
    return ax

def to_litres(flow):
    return flow * 1000
"""


class Course(ABC):
    """Lessons in a folder for each week, and the changes that their author makes."""

    kind: str
    lessons_per_week: int
    extra_options = ""  # for `conf.py`; only bookstitch builds a course that has any
    download = ""  # the file that those options add to the site

    def __init__(self, size: int) -> None:
        self.size = size
        self.title = f"{self.kind}, {size}"
        self.numbers: dict[Path, int] = {}  # by each lesson's path; only running the lesson gives the words `result-NUMBER-end`

    @abstractmethod
    def code_of(self, lesson: int) -> list[str]:
        """Return the cells of a lesson, counted from 0."""

    def write(self, root: Path) -> None:
        self.numbers.clear()
        (root / "index.md").write_text("# A course\n\nIt is made up.\n")
        for lesson in range(self.size):
            self.write_lesson(root, lesson, lesson)

    def edit(self, root: Path) -> None:
        self.write_lesson(root, self.size - 1, 100 * self.size)  # no other lesson has this code, so no cache has its result

    def add_week(self, root: Path) -> None:
        """Add a folder with the first lesson of another week."""
        lesson = math.ceil(self.size / self.lessons_per_week) * self.lessons_per_week
        self.write_lesson(root, lesson, lesson)

    def write_lesson(self, root: Path, lesson: int, number: int) -> None:
        path = Path(f"week{lesson // self.lessons_per_week:02}/lesson{lesson:03}.ipynb")
        self.numbers[path] = number
        cells = []
        for step, code in enumerate([*self.code_of(lesson), f"print('result', {number}, 'end', sep='-')"]):
            heading = f"## Step {step}" if step else f"# {path.stem}"
            cells.append({"cell_type": "markdown", "metadata": {}, "source": f"{heading}\n\n{PROSE}".splitlines(keepends=True)})
            cells.append({"cell_type": "code", "metadata": {}, "source": [code], "outputs": [], "execution_count": None})
        metadata = {"kernelspec": {"name": "python3", "display_name": "Python 3", "language": "python"}}
        (root / path).parent.mkdir(exist_ok=True)
        (root / path).write_text(json.dumps({"cells": cells, "metadata": metadata, "nbformat": 4, "nbformat_minor": 4}))


class TinyCourse(Course):
    kind = "Tiny"
    lessons_per_week = 10

    def code_of(self, lesson: int) -> list[str]:
        return PLAIN_CODE


class PdfCourse(TinyCourse):
    kind = "Tiny with a PDF"
    extra_options = 'bookstitch_pdf = "course.pdf"\n'
    download = "course.pdf"


class ZipCourse(TinyCourse):
    kind = "Tiny with a zip"
    extra_options = 'bookstitch_launch = ["zip"]\n'
    download = "notebooks.zip"


class DataCourse(ZipCourse):
    """The first three lessons name a large folder of data, and read one of its files."""

    kind = "Tiny with a zip, beside 20,000 files"
    FILE_COUNT = 20_000
    READER_COUNT = 3

    def code_of(self, lesson: int) -> list[str]:
        if lesson >= self.READER_COUNT:
            return PLAIN_CODE
        return ['from pathlib import Path\nDATA = Path("../data")', f'(DATA / "station{lesson}/day{lesson}.csv").read_text()']

    def write(self, root: Path) -> None:
        super().write(root)
        for number in range(self.FILE_COUNT):
            path = root / f"data/station{number % 100}/day{number}.csv"
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(f"day,rain\n{number},3\n")


class RiverCourse(Course):
    """After its first week, each lesson uses pandas, Matplotlib and the course's module. One writes a file that two others read."""

    kind = "Rivers"
    lessons_per_week = 5
    WRITER = 6
    READERS = (11, 15)

    def code_of(self, lesson: int) -> list[str]:
        if lesson < self.lessons_per_week:
            return PLAIN_CODE
        data_name = "clean" if lesson in self.READERS else "flow" if lesson < self.size else "floods"
        cells = [
            'import sys\nsys.path.append("..")\nimport numpy as np\nimport pandas as pd\nimport rivers',
            f'table = pd.read_csv("../data/{data_name}.csv")\ntable.head()',
            "rivers.to_litres(table.flow).describe()",
            f'table.flow.plot(ax=rivers.axes("Lesson {lesson}"));',
            f'table.groupby("station").flow.mean().plot.bar(ax=rivers.axes("Means of lesson {lesson}"));',
        ]
        if lesson == self.WRITER:
            cells.append('table.dropna().query("flow < 90").to_csv("../data/clean.csv", index=False)')
        return cells

    def write(self, root: Path) -> None:
        super().write(root)
        (root / "rivers.py").write_text(MODULE)
        write_flows(root / "data/flow.csv")

    def add_week(self, root: Path) -> None:
        super().add_week(root)
        write_flows(root / "data/floods.csv")


def write_flows(path: Path) -> None:
    dice = random.Random(path.name)
    rows = [f"{day},{'ABC'[day % 3]},{50 + 30 * math.sin(day / 58) + dice.gauss(0, 8):.1f}\n" for day in range(1500)]
    path.parent.mkdir(exist_ok=True)
    path.write_text("day,station,flow\n" + "".join(rows))
