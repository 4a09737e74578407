"""Moves the solutions of a handout to its back, where a reader does not see them by accident.

Each solution leaves a line that names its page, and has a heading that leads back.
"""

from __future__ import annotations

import re
from copy import copy
from typing import TYPE_CHECKING

from bookstitch.markup import Markup, escaped, tag
from bookstitch.messages import translate
from bookstitch.publishing.printed_tabs import UNCHOSEN

if TYPE_CHECKING:
    from bs4 import Tag

SOLUTION_SELECTOR = ".exercise-solution, .quiz-keys, .solution, .tag_solution"  # `solution` is also the class of sphinx-exercise
TITLES = ("Answer", "Answers", "Solution", "A solution")  # a dropdown with such a title needs no class


def page_number_slot(anchor: str) -> Markup:
    """Return the place for an anchor's page number, which is known only after the first print."""
    return tag("i", class_="page-number", data_anchor=anchor)


def take_solutions(article: Tag) -> list[Markup]:
    """Take the solutions out of an article, and return them as they are printed at the back."""
    translated_titles = (translate("Answer"), translate("Answers"), translate("Solution"), translate("A solution"))
    solution_titles = {title.casefold() for title in (*TITLES, *translated_titles)}
    printed_solutions: list[Markup] = []
    for element in article.select(f"{SOLUTION_SELECTOR}, details"):
        summary = element.select_one(":scope > summary")
        has_solution_title = summary is not None and summary.get_text().strip().casefold() in solution_titles
        is_solution = has_solution_title or element.css.match(SOLUTION_SELECTOR) or is_solution_tab(element, solution_titles)
        is_in_article = any(parent is article for parent in element.parents)  # and not in a solution that has been taken
        if is_in_article and is_solution:
            if summary and has_solution_title:
                summary.extract()
            printed_solutions.append(move_solution(element, f"{article['id']}solution_{len(printed_solutions) + 1}"))
    add_page_numbers_to_quiz_pointers(article)
    return printed_solutions


def is_solution_tab(element: Tag, solution_titles: set[str]) -> bool:
    """Whether the page hides a tab at first, and its label mentions a solution, as "Solution 2" and "Show answer" do."""
    if not element.css.match(f".{UNCHOSEN}"):
        return False
    label = element.select("summary")[0].get_text().casefold()
    return any(re.search(f"(?<!re){re.escape(title)}", label) for title in solution_titles)  # but not "resolution"


def move_solution(solution: Tag, anchor: str) -> Markup:
    """Put a pointer in the place of a solution, and return the solution under a heading."""
    from bs4 import BeautifulSoup

    if solution.css.match("div.quiz-keys"):  # the keys of a page's directives, each of which has a pointer to its own
        return tag("div", Markup(str(solution.extract())), class_="printed-solution")
    origin_anchor = f"{anchor}_origin"
    title = title_of(solution)
    pointer = tag("p", tag("a", solution_pointer_markup(anchor), href=f"#{anchor}"), class_="solution-pointer", id=origin_anchor)
    solution.replace_with(BeautifulSoup(pointer, "html.parser"))
    if solution.name == "details" and not solution.select_one(":scope > summary"):  # a browser would supply a title
        solution.name = "div"
    heading = tag("a", tag("span", title), page_number_slot(origin_anchor), href=f"#{origin_anchor}", class_="solution-title")
    return tag("div", heading, Markup(str(solution)), class_="printed-solution", id=anchor)


def add_page_numbers_to_quiz_pointers(article: Tag) -> None:
    from bs4 import BeautifulSoup

    for link in article.select(".quiz-pointer > a"):
        link.clear()
        key_anchor = str(link["href"]).removeprefix("#")
        link.append(BeautifulSoup(solution_pointer_markup(key_anchor), "html.parser"))


def solution_pointer_markup(anchor: str) -> Markup:
    return Markup(escaped(translate("Solution on page {number}.")).replace("{number}", page_number_slot(anchor)))


def title_of(solution: Tag) -> str:
    """Return the question or the title of the exercise that has a solution, or else the last heading before it."""
    quiz = solution.find_parent(class_="quiz")
    question = copy(quiz.select_one(".quiz-question p")) if quiz else None
    if question:
        for link in question.select("a"):  # the heading is a link itself
            link.unwrap()
        return Markup(question.decode_contents())
    exercise = solution.find_parent(class_="exercise")
    heading = exercise.select_one(".live-title") if exercise else None
    heading = heading or solution.find_previous(["h1", "h2", "h3", "h4"])
    return heading.get_text().strip() if heading else ""
