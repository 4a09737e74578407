"""Quizzes: how they are read and checked, what each builder writes, and what a reader does with them in Chromium."""

from __future__ import annotations

import re

import pytest
from bookmaker import REPOSITORY, displayed, markdown, marker, ran
from bookstitch import messages
from bookstitch.quiz import BadQuiz, Run, _run_in_this_process, parse, quiz, run
from hypothesis import given, settings
from hypothesis import strategies as st
from sphinxbook import new_project, words
from stepping import chromium, opened, violations

PRIME = "Which is *prime*?\n\n- [ ] 9\n\n  It is `3 * 3`.\n- [x] 7\n- [ ] 1 < 2\n\n  That is no number.\n"
EVEN = "Which are even?\n\n- [x] 2\n\n  It is the only even prime.\n- [ ] 3\n\n  It leaves 1.\n- [X] 4\n"


def predicting(program, right, wrong="`other`"):
    return f"What happens?\n\n```python\n{program}\n```\n\n- [x] {right}\n- [ ] {wrong}\n\n  No.\n"


def directive(text, *options):
    return "`````{quiz}\n" + "".join(f"{option}\n" for option in options) + f"{text}`````\n\n"


@pytest.mark.parametrize(
    ("text", "line", "message"),
    [
        ("Q\n- [x] a", None, "needs 2 to 26 answers, and this has 1"),
        ("Q\n```\n- [x] a\n- [ ] b\n```", None, "this has 0"),
        ("- [x] a\n- [ ] b\n\n  No.", None, "question is missing"),
        ("Q\n- [ ] a\n- [ ] b", 1, "no answer is ticked"),
        ("Q\n- [x] a\n- [ ] b\n  No.", 2, "B has no explanation"),
        ("Q\n- [x] a\n- [ ] b\n\nNo.", 4, "must be indented"),
        ("Q\n- [x] a\n- [ ]\n\n  No.", 2, "B is empty"),
        ("Q\n- [x] a\n- [ ] a\n\n  No.", 2, "same as answer A"),
    ],
)
def test_a_malformed_quiz_is_refused_with_its_line(text, line, message):
    with pytest.raises(BadQuiz, match=message) as refused:
        parse(text.splitlines())
    assert refused.value.line == line


@settings(max_examples=200, derandomize=True, deadline=None)
@given(
    st.lists(st.sampled_from(["Q", "", "- [x] a", "- [ ] b", "- [ ] ```", "* [] `", "  ```", "```python", "  why", "~~~", "\t"]))
)
def test_any_text_is_a_quiz_or_is_refused(lines):
    try:
        made = parse(["Q", "- [ ] c", "", "  No.", *lines])
        made.verify(Run("a\n", ""))
    except BadQuiz as error:
        assert error.line is None or 0 <= error.line < len(lines) + 4
    else:
        assert all(answer.why.text for answer in made.answers)
        assert made.right.words.text.startswith("a")


@pytest.mark.parametrize(
    ("answer", "did"),
    [
        ("`1 2`", Run("1 2 \n", "")),
        ("42", Run("42", "")),
        ("Nothing.", Run("", "")),
        ("```text\n  a\n\n   b\n  ```", Run("a\n\n b\n", "")),
        ("`Stop`", Run("", "shop.Stop: a.b")),
        ("```\n  1\n  KeyError: 'a'\n  ```", Run("1\n", "KeyError: 'a'")),
    ],
)
def test_an_answer_is_right_only_for_its_own_output(answer, did):
    made = parse(predicting("pass", answer).splitlines())
    made.verify(did)
    for other in (Run(f"x{did.printed}", did.error), Run(did.printed, "OSError")):
        with pytest.raises(BadQuiz, match="the ticked answer is"):
            made.verify(other)


def test_each_of_several_ticked_answers_must_be_what_the_program_does():
    made = parse(predicting("pass", "`KeyError`\n- [x] `KeyError: 'a'`").splitlines())
    made.verify(Run("", "KeyError: 'a'"))
    with pytest.raises(BadQuiz, match="the ticked answer is \"KeyError: 'a'\""):
        made.verify(Run("", "KeyError: 'b'"))


def test_a_quiz_keeps_the_name_under_which_readers_have_its_mark():
    assert 'data-quiz="241421fc976d" data-right="B"' in quiz(PRIME).html


@pytest.mark.parametrize("runner", [run, _run_in_this_process])
def test_a_program_runs_as_a_script(runner):
    assert runner("if __name__ == '__main__':\n print('é')\n raise KeyError('a') from OSError()") == ("é\n", "KeyError: 'a'")
    assert runner("def f(:").error == "SyntaxError: invalid syntax"


def test_a_program_that_hangs_or_exits_is_refused():
    with pytest.raises(BadQuiz, match=r"did not end within 0\.1 s"):
        run("import time; time.sleep(30)", timeout_s=0.1)
    with pytest.raises(BadQuiz, match="status 3"):
        run("raise SystemExit(3)")


def test_a_cell_checks_its_program_and_its_text_stays_text():
    assert "<script>alert" not in quiz(PRIME.replace("9", "<script>alert(1)</script>")).html
    with pytest.raises(ValueError, match="the program prints '2', which is answer B"):
        quiz(predicting("print(round(2.5))", "`3`", "`2`"), predict=True)
    with pytest.raises(ValueError, match="answer B is right too"):
        quiz(predicting("print(2)", "`2`", "2"), predict=True)


@pytest.mark.slow
def test_faults_stop_the_build_and_the_check_with_their_places(tmp_path):
    book = new_project(tmp_path)
    book.saved("01-a", markdown("# A"), markdown(directive("Q\n")))
    faulty = directive(PRIME.replace("1 < 2", "9"), ":name: a") + directive(PRIME, ":predicts:") + directive(PRIME, ":predict:")
    book.page("index", f"# Page\n\n{faulty}{marker(1)}")
    book.write("other.rst", "Other\n=====\n\n.. quiz::\n\n   Q\n\n   - [x] a\n   - [ ] b\n")
    places = [fault.partition(": quiz: ")[0] for fault in book.faults()]
    assert places == ["index.md:11", "index.md:16", "index.md:29", "demos/01-a.ipynb: cell 2", "other.rst:9"]


@pytest.mark.slow
def test_html_that_would_swallow_other_answers_stops_the_build(tmp_path):
    book = new_project(tmp_path)
    whole = PRIME.replace("9", "<kbd>9</kbd><br> `<b>` \\<i> <class 'int'>")
    broken = [PRIME.replace("9", "<b>9"), PRIME.replace("*prime*", "a List<int>"), PRIME.replace("no number", "</div>")]
    book.page("index", "# Page\n\n" + "".join(map(directive, [whole, *broken])))
    faults = book.faults()
    assert [fault.partition(": quiz: ")[0] for fault in faults] == ["index.md:18", "index.md:28", "index.md:48"]
    assert "<int>" in faults[1]
    assert "backticks" in faults[1]


@pytest.fixture(scope="module")
def built(tmp_path_factory):
    book = new_project(tmp_path_factory.mktemp("quiz"))
    book.configure(sources=["library"])
    book.write("library/shop.py", "PRICE = 40\n")
    book.write("beside/tax.py", "TAX = 2\n")
    cell = quiz(PRIME.replace("prime", "a prime"))
    shown = ran("quiz(...)", displayed({"text/html": cell.html, "text/plain": cell.text}), tags=("remove-input",))
    book.saved("01-a", markdown("# A"), markdown(directive(PRIME.replace("prime", "odd and prime"))), shown)
    program = predicting("import shop, tax\nprint(shop.PRICE + tax.TAX)", "`42`")
    quizzes = directive(PRIME, ":name: prime") + directive(program, ":predict:", ":folder: beside")
    book.page("index", f"# Page\n\n{quizzes}{marker(1)}{directive(EVEN)}## Later\n\nThe last words, and [a link](#prime).\n")
    book.built()
    return book


@pytest.mark.slow
@pytest.mark.parametrize(("builder", "file"), [("text", "*.txt"), ("latex", "*.tex")])
def test_other_builders_have_the_answers_at_the_end(built, builder, file):
    done = built.run("sphinx.cmd.build", "-W", "-b", builder, "-d", "_build/.doctrees", ".", f"_build/{builder}")
    assert done.status == 0, done.text
    [written] = (built.root / "_build" / builder).glob(file)
    questions, _, answers = written.read_text("utf8").partition("The last words")
    assert "Question 4" in questions
    assert questions.count("Choose all that apply.") == 1
    assert questions.count("The answer is") == questions.count("That is no number") == 1  # a cell's output has its own key
    assert "The answers are A and C." in answers
    assert "only even prime" in answers
    assert re.findall(r"The answer is (\w)\.", answers) == ["B", "A", "B"]
    assert answers.count("That is no number") == 2


@pytest.fixture(scope="module")
def browser():
    with chromium() as started:
        yield started


def visit(browser, book, **options):
    page = browser.new_page(**options)
    page.goto((book.root / "_build/html/index.html").as_uri())
    return page


@pytest.mark.slow
@pytest.mark.browser
class TestInChromium:
    def test_a_reader_answers_by_keyboard_and_finds_the_mark_again(self, browser, built):
        page = visit(browser, built)
        assert "answer is" not in page.inner_text("body")
        assert "no number" not in page.inner_text("body")
        for each in (page.locator(".quiz").nth(index) for index in (0, 2, 3)):  # in a page, a Markdown cell and an output
            each.get_by_role("button", name="A 9").press("Enter")
            assert each.locator("[aria-live]").all_text_contents()[0].split() == ["Not", "quite.It", "is", "3", "*", "3."]
        page.keyboard.press("Tab")
        page.keyboard.press("Space")
        assert page.locator("[data-chosen=right] [aria-live]").inner_text() == "Right."
        assert violations(page, ".quiz") == []
        page.reload()
        assert page.locator(".quiz-mark").all_inner_texts() == ["Tried", "", "Tried", "✓ Answered", ""]
        assert not page.locator("[data-chosen]").count()

    @pytest.mark.parametrize("place", ["page", "cell"])
    def test_several_answers_are_ticked_by_keyboard_and_judged_together(self, browser, built, place):
        page = visit(browser, built) if place == "page" else opened(browser, quiz(EVEN).html, dark=True, width=390)
        box = page.get_by_role("group", name="Which are even? Choose all that apply.")

        def verdict_after_toggling(*names):
            for name in names:
                box.get_by_role("checkbox", name=name).press("Space")
            assert box.get_by_role("status", include_hidden=True).text_content() == ""
            box.get_by_role("button", name="Check").press("Enter")
            return box.get_by_role("status").inner_text()

        assert not page.locator(".quiz-keys:visible").count()
        assert verdict_after_toggling() == "Choose at least one answer."
        assert verdict_after_toggling("A 2") == "Not quite: a right answer is still missing."
        assert "only even prime" in box.inner_text()
        assert "leaves 1" not in box.inner_text()
        assert verdict_after_toggling("B 3", "C 4") == "Not quite: you have chosen a wrong answer."
        assert "leaves 1" in box.inner_text()
        assert box.locator(".quiz-mark").inner_text() == "Tried"
        assert violations(page, ".quiz") == []
        assert verdict_after_toggling("B 3") == "Right: you have found them all."
        assert box.get_by_role("checkbox", checked=True).count() == 2
        assert box.locator(".quiz-mark").inner_text() == "✓ Answered"

    def test_a_translated_verdict_is_not_repeated_as_the_explanation(self, browser):
        messages.use({"Right.": "Correcto.", "Answered": "</script>"})
        html = quiz(PRIME).html
        messages.use({})
        page = opened(browser, html)
        page.get_by_role("button", name="B 7").click()
        assert page.inner_text("[data-chosen] .quiz-feedback") == "Correcto."
        assert page.inner_text(".quiz-mark") == "✓ </script>"

    def test_a_cells_quiz_is_readable_in_the_book_themes_dark_mode(self, browser, built):
        theme = ("-D", "html_theme=sphinx_book_theme", "-d", "_build/.doctrees")
        done = built.run("sphinx.cmd.build", *theme, ".", "_build/themed")
        assert done.status == 0, done.text
        page = browser.new_page(color_scheme="dark")
        page.goto((built.root / "_build/themed/index.html").as_uri())
        colours = "(each) => [getComputedStyle(each).color, getComputedStyle(each.parentElement).backgroundColor]"
        assert page.locator(".cell_output .quiz").evaluate(colours) == page.locator(".quiz").first.evaluate(colours)

    def test_quiz_works_without_browser_storage(self, browser):
        page = opened(browser, quiz(PRIME).html, dark=True, width=390)  # a blank page has no origin, and so no storage
        assert page.evaluate("() => { try { localStorage.length } catch { return true } }")
        page.click(".quiz-answers > li:nth-child(2)")
        assert page.inner_text(".quiz-mark") == "✓ Answered"
        assert violations(page, ".quiz") == []

    def test_without_scripts_a_link_leads_to_the_folded_answer(self, browser, built):
        page = visit(browser, built, java_script_enabled=False)
        assert "no number" not in page.inner_text("body")
        page.locator(".quiz-pointer a").first.click()
        assert "The answer is B" in page.inner_text(":target")

    def test_on_paper_the_answers_are_overleaf(self, browser, built, tmp_path):
        page = visit(browser, built)
        page.locator(".quiz-answers > li").first.click()
        page.pdf(path=tmp_path / "page.pdf")
        *front, back = (words(each.extract_text()) for each in pytest.importorskip("pypdf").PdfReader(tmp_path / "page.pdf").pages)
        assert "Not quite" not in "".join(front)
        assert "The answer is A" not in "".join(front)
        assert back.startswith("Answers")
        assert "The answer is A" in back
        assert "Choose all that apply." in "".join(front)
        assert "The answers are A and C." in back
        assert "only even prime" in back


def test_the_manual_shows_its_first_quiz_and_its_cell_runs():
    page = (REPOSITORY / "book/chapters/bookstitch/quizzes.md").read_text("utf8")
    examples = re.findall(r"(?ms)^(`{4,})markdown\n(.*?)^\1$", page)
    assert [page.count(example) for _, example in examples] == [2, 1, 1]
    [cell] = re.findall(r"(?s)```python\n(from bookstitch.*?)```", page)
    exec(cell, {})
