"""The generator's main job: one of this book's demos goes from its marker, through a kernel, to a page."""

import shutil

from bookmaker import REPOSITORY, Book, marker
from bs4 import BeautifulSoup

DEMO = REPOSITORY / "demos/09-automatic-retry.ipynb"


def test_marker_becomes_its_demo_with_the_output_and_the_figure_of_a_run(book: Book) -> None:
    (book.root / "demos").mkdir()
    shutil.copy(DEMO, book.root / "demos")
    book.page("index", f"# Retries\n\nBefore the demo.\n\n{marker(9)}")

    built = book.build("-W")

    assert built.status == 0, built.text
    assert built.executed == 1
    demo = BeautifulSoup(book.html(), "html.parser").find(id="demo-9")
    assert demo is not None
    assert demo.find_previous("p").get_text() == "Before the demo."
    assert "[0.2, 0.4, 0.8, 0.8, 0.8]" in demo.select(".output.stream")[0].get_text()
    assert demo.select('.cell_output .steps svg[aria-label^="Requests over time"]')  # Matplotlib's chart
