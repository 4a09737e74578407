"""A course that is made by pasting the examples of the generator's manual. The tests check it, and the pictures show it."""

from __future__ import annotations

import shlex
from pathlib import Path

from bookmaker import code, displayed, example, markdown, ran
from coursemaker import Course

LOGO = """<svg xmlns="http://www.w3.org/2000/svg" width="160" height="50">
<path d="M5 25q19-40 38 0t38 0 37 0 37 0" fill="none" stroke="#c4501f" stroke-width="5"/></svg>"""
FRICTION = r"""# Friction

A real pendulum slows down, as $\theta(t) = e^{-kt} \cos \omega t$. How much friction stops it in five seconds?"""


class ManualCourse(Course):
    def paste_options(self, page: str, text: str) -> None:
        self.write("conf.py", (self.root / "conf.py").read_text("utf8") + "\n" + example(page, text))

    def paste_commands(self, page: str, text: str) -> None:
        for line in example(page, text).splitlines():
            program, *arguments = shlex.split(line)
            if program == "bookstitch":
                outcome = self.command(*arguments)
                assert outcome.status == 0, outcome.text

    def change_the_look(self) -> None:
        self.write("logo.svg", LOGO)
        self.write("_static/course.css", example("appearance", "--pst-color"))
        self.paste_options("appearance", "html_logo")
        self.paste_options("appearance", "html_css_files")


def make_course(root: Path) -> ManualCourse:
    """Write the lessons, and follow the manual from the first build until they run."""
    course = ManualCourse(root)
    course.page("README", "# Waves\n\nThe kit costs $5 and the book $20.\n\n" + example("writing", "[the lesson]"))
    course.chapter(
        "week1/pendulum",
        markdown("# The pendulum"),
        code(example("writing", "hide-input")),
        markdown("## The period\n\n" + example("writing", "{eq}")),
        markdown("## Longer strings"),
        code(example("writing", "#| caption")),
        markdown(example("writing", "{tip}")),
        markdown("## History\n\n" + example("writing", "{cite:t}")),
    )
    course.chapter("week1/friction", markdown(FRICTION), code(example("widgets", "@interact"), "remove-input"))
    course.chapter("week1/solutions", markdown("# The secret answers"))
    table = displayed({"text/html": '<table class="dataframe"><tr><td>0.25</td></tr></table>'})
    course.chapter("week2/training", markdown("# Fitting a model"), ran("raise SystemExit('this needs a GPU')", table))
    quizzes = [markdown(example("quizzes", text)) for text in ("`dict`", "immutable", ":predict:")]
    course.chapter("week2/questions", markdown("# Questions"), *quizzes)
    course.page("week2/sorting", "# Sorting\n\n" + example("steps", "{drawn}"))
    course.write("week2/figures/sorting.py", example("steps", "def one_pass"))
    course.paste_commands("your-own-book", "bookstitch init")

    held_back_line = example("privacy", "# - file").splitlines()[-1]
    contents = (root / "_toc.yml").read_text("utf8")
    course.write("_toc.yml", contents.replace(held_back_line.replace("# ", ""), held_back_line))
    course.write("references.bib", example("writing", "@book"))
    course.paste_options("writing", "bibtex_bibfiles")
    course.paste_options("running", "bookstitch_saved")
    course.paste_commands("running", "--run")
    return course
