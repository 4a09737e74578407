"""The reader's words: the catalogues are complete, and a book follows its `language` and its author's own catalogue."""

from __future__ import annotations

import ast
import re
import subprocess
import sys
import zipfile

import pytest
from bookmaker import code, displayed, markdown, marker, ran
from bookstitch import catalogs, messages
from bookstitch.browser import bundle
from bookstitch.config.settings import Settings
from bookstitch.directives import programs
from bookstitch.display import HTML, TEXT
from bookstitch.files import make_zip
from bookstitch.messages import PLACEHOLDER, translate
from bookstitch.problems import BookError
from bookstitch.publishing import github_pages, jupyterlite
from bookstitch.quiz import quiz
from bookstitch.sphinx_engine import commands
from bookstitch.steps import steps
from bookstitch.stitching.translated_outputs import translated_output
from sphinx import locale
from sphinxbook import new_project, words

PACKAGE = catalogs.LOCALES.parent
LANGUAGES = ["de", "es", "fr", "ja", "pt_BR", "pt_PT", "zh_CN", "zh_TW"]
MODULES = [path for path in PACKAGE.rglob("*.py") if "template" not in path.relative_to(PACKAGE).parts]
SCRIPTS = [path for path in PACKAGE.rglob("*.js") if path.name != "preview.js"]  # the preview is for the author
PROSE = re.compile(r"^\W*[A-Z][a-z]+\b|[a-z]+[,:]? [a-z]+ [a-z]+")
ONE = "¿Cuál es par?\n\n- [x] 2\n- [ ] 3\n\n  Es impar.\n"
SEVERAL = "¿Cuáles son pares?\n\n- [x] 2\n- [ ] 3\n\n  Es impar.\n- [x] 4\n- [x] 6\n\n  Es $2*3*1$.\n"
FRAMES = [(1, "Uno."), (2, "Dos.")]


@pytest.fixture(autouse=True)
def english():
    messages.use({})
    yield
    messages.use({})
    locale.translators.clear()  # or Sphinx would say "Figura" in the next test's book


def calls(path):
    return [node for node in ast.walk(ast.parse(path.read_text("utf8"))) if isinstance(node, ast.Call)]


def write_catalog(folder, language, translations):
    path = folder / "locales" / language / "LC_MESSAGES/bookstitch.po"
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("".join(f'msgid "{message}"\nmsgstr "{text}"\n\n' for message, text in translations.items()), "utf8")
    return path


def test_the_template_lists_exactly_the_messages_of_the_source():
    arguments = [call.args[0] for path in MODULES for call in calls(path) if ast.unparse(call.func) == "translate"]
    in_python = {argument.value for argument in arguments if isinstance(argument, ast.Constant)}
    in_scripts = {message for path in SCRIPTS for message in re.findall(r'\btranslate\("([^"]*)"', path.read_text("utf8"))}
    assert in_python | in_scripts == set(catalogs.all_messages())


@pytest.mark.parametrize("language", LANGUAGES)
def test_a_catalogue_has_every_message_with_its_placeholders_and_its_code(language):
    translations = catalogs.read_translations(catalogs.LOCALES / language / "LC_MESSAGES/bookstitch.po", PACKAGE)
    assert set(translations) == set(catalogs.all_messages())
    for message, translation in translations.items():
        assert sorted(PLACEHOLDER.findall(translation)) == sorted(PLACEHOLDER.findall(message))
        assert re.findall("`.*?`", translation) == re.findall("`.*?`", message)


@pytest.mark.parametrize("path", SCRIPTS, ids=lambda path: path.name)
def test_no_script_has_prose_outside_translate(path):
    source = re.sub(r"(?m)(^|\s)//\s.*", "", path.read_text("utf8"))
    source = re.sub(r'\btranslate\("[^"]*"|"Python"|(key [!=]==|value:) "\w+"|(?<=[ (])/[^\s/][^\n]*/[gms]*(?=[.,;)])', "", source)
    literals = [quoted or template for quoted, template in re.findall(r'"([^"\n]*)"|`([^`]*)`', source)]
    assert [literal for literal in literals if PROSE.search(re.sub(r"\$\{.*?\}", "", literal))] == []


def test_no_module_puts_prose_into_a_page_without_translate():
    makes_content = re.compile(r"tag|text|\w+\.new_tag|nodes\.(paragraph|inline|rubric|reference|strong|emphasis|title|Text)")
    found = []
    for path in MODULES:
        for call in (call for call in calls(path) if makes_content.fullmatch(ast.unparse(call.func))):
            shown = [each.value for each in call.keywords if each.arg in ("aria_label", "alt", "title", "string")]
            parts = [part for each in [*call.args, *shown] for part in (each.values if isinstance(each, ast.JoinedStr) else [each])]
            texts = [str(part.value) for part in parts if isinstance(part, ast.Constant)]
            found += [f"{path.name}: {text}" for text in texts if PROSE.search(text) or re.fullmatch("[a-z]+ [a-z]+", text)]
    assert found == []


def test_no_style_sheet_has_words():
    sheets = "".join(path.read_text("utf8") for path in PACKAGE.rglob("*.css"))
    assert re.findall(r"""content:[^;}]*["'][^"']*[A-Za-z]{2}[^"']*["']\s*[;}]""", sheets) == []


@pytest.mark.parametrize(
    ("language", "word"),
    [
        *[(language, "Descargar") for language in ("es", "es_MX", "es-419", "es_ES.UTF-8")],
        *[(language, "Baixar") for language in ("pt", "pt_BR", "pt-br")],
        *[(language, "Transferir") for language in ("pt_PT", "pt_AO")],
        *[(language, "下载") for language in ("zh", "zh_CN", "zh-Hans", "zh_Hans_HK")],
        *[(language, "下載") for language in ("zh_TW", "zh_HK", "zh-Hant")],
        *[(language, "Download") for language in ("en", "en_GB", "fi")],
    ],
)
def test_a_regional_language_finds_its_catalogue(tmp_path, language, word):
    messages.use(catalogs.load(language, tmp_path))
    assert translate("Download") == word


def test_an_authors_catalogue_overrides_only_its_own_messages(tmp_path):
    write_catalog(tmp_path, "es", {"Run": "Correr", "Stop": "Alto", "Undo": ""})
    write_catalog(tmp_path, "es_MX", {"Stop": "¡Párale!"})
    messages.use(catalogs.load("es_MX", tmp_path, ["locales"]))
    assert [translate(message) for message in ("Run", "Stop", "Undo")] == ["Correr", "¡Párale!", "Deshacer"]


def test_a_faulty_catalogue_is_named(tmp_path):
    path = write_catalog(tmp_path, "es", {"Question {number}": "Pregunta {numero}"})
    with pytest.raises(BookError, match=r"locales/es/LC_MESSAGES/bookstitch.po: the translation of .* has \{numero\}"):
        catalogs.load("es", tmp_path, ["locales"])
    path.write_bytes(b'msgid "Run"\nmsgstr "\xe9"\n')
    with pytest.raises(BookError, match=r"bookstitch\.po: cannot be read: .*save it as UTF-8"):
        catalogs.load("es", tmp_path, ["locales"])


@pytest.mark.parametrize("line", ["Correr", 'msgstr "Correr', "msgstr Correr", 'msgstr "Correr" # mío', 'msgtsr "Correr"'])
def test_a_malformed_line_of_a_catalogue_is_named(tmp_path, line):
    write_catalog(tmp_path, "es", {}).write_text(f'msgid "Run"\n{line}\n', "utf8")
    with pytest.raises(BookError, match=r"bookstitch\.po:2: expected msgid or msgstr"):
        catalogs.load("es", tmp_path, ["locales"])


def test_a_catalogue_from_notepad_is_read(tmp_path):
    write_catalog(tmp_path, "es", {}).write_text('msgid "Run"\nmsgstr ""\n"¡\\"Ya\\"!"\n', "utf-8-sig", newline="\r\n")
    assert catalogs.load("es", tmp_path, ["locales"])["Run"] == '¡"Ya"!'


def test_a_mistyped_message_is_pointed_out(tmp_path, capsys):
    write_catalog(tmp_path, "es", {"Not quite": "¡Casi!", "Run": "Correr"})
    catalogs.load("es", tmp_path, ["locales"])
    (note,) = capsys.readouterr().err.splitlines()
    assert note == "locales/es/LC_MESSAGES/bookstitch.po: there is no message 'Not quite'; did you mean 'Not quite.'?"


@pytest.mark.parametrize("make", [lambda: quiz(ONE), lambda: quiz(SEVERAL), lambda: steps(FRAMES)])
def test_a_kernels_output_is_translated_to_what_the_browsers_python_writes(make):
    from_kernel = make()
    messages.use({message: f"<{message.upper()}]]>&" for message in catalogs.all_messages() if "{" not in message})
    messages.use(catalogs.load("ja", PACKAGE) | messages.catalog())
    from_browser = make()
    translated = translated_output({HTML: from_kernel.html, TEXT: from_kernel.text})
    assert translated[HTML] == from_browser.html
    assert translated[TEXT].startswith(from_browser.text)
    assert translated_output(translated) == translated


def test_an_authors_own_words_are_never_translated():
    figure = steps([("Question", "Step by step")], "Next")
    messages.use(catalogs.load("es", PACKAGE))
    translated = translated_output({HTML: figure.html, TEXT: figure.text})
    assert translated[TEXT] == figure.text
    assert words(re.sub(r"(?s)<(script|style)>.*?</\1>", "", translated[HTML])) == "NextQuestionStep by step"


def test_the_browsers_python_finds_the_books_catalogue(tmp_path):
    messages.use(catalogs.load("de", tmp_path))
    (tmp_path / "code.zip").write_bytes(make_zip(bundle.library_code(Settings.make(tmp_path, tmp_path / "_build", {}))))
    program = "import sys; sys.path.append('code.zip'); from bookstitch.steps import steps; print(ascii(steps([(1, 'a')]).text))"
    done = subprocess.run([sys.executable, "-IS", "-c", program], cwd=tmp_path, capture_output=True, text=True, check=True)
    assert ast.literal_eval(done.stdout).startswith("Schritt für Schritt")


def test_the_builds_verdict_on_an_unwritten_program_is_translated(tmp_path):
    (tmp_path / "unwritten").mkdir()
    (tmp_path / "unwritten/check.py").write_text("def check(code): return code.f()")
    sources = ("def f(): raise NotImplementedError", "def f(): return 1")
    verdict, _ = programs.tried_in_language(catalogs.load("es", tmp_path), "unwritten", *sources, str(tmp_path))
    assert verdict.said.startswith("Línea 1")


def test_a_books_copy_of_bookstitch_has_the_catalogues(tmp_path):
    with zipfile.ZipFile(github_pages.write_wheel(tmp_path)) as wheel:
        assert sorted(name.split("/")[2] for name in wheel.namelist() if name.endswith(".po")) == LANGUAGES
        assert "bookstitch/locales/bookstitch.pot" in wheel.namelist()


@pytest.mark.parametrize(("language", "pack"), [("es", "es_ES"), ("es_MX", "es_ES"), ("zh_HK", "zh_TW"), ("en", None)])
def test_jupyterlite_gets_the_nearest_language_pack(tmp_path, monkeypatch, language, pack):
    (tmp_path / "packs-1.dist-info").mkdir()
    (tmp_path / "packs-1.dist-info/entry_points.txt").write_text("[jupyterlab.languagepack]\nes_ES = a\nzh_CN = b\nzh_TW = c\n")
    monkeypatch.syspath_prepend(tmp_path)
    assert jupyterlite.language_pack(language) == pack


def shown(fragment):
    return ran("...", displayed({HTML: fragment.html, TEXT: fragment.text}), tags=("remove-input",))


def prose(book, page="index"):
    body = book.html(page).partition('role="main"')[2].partition("sphinxsidebar")[0]
    return words(re.sub(r"(?s)<(script|style)\b.*?</\1>", "", body).replace("<", " <"))


@pytest.mark.slow
def test_a_book_follows_its_language_and_its_catalogue_without_running_a_notebook_again(tmp_path):
    book = new_project(tmp_path)
    counter = tmp_path / "runs"
    source = f"open({str(counter)!r}, 'a').write('x')\nfrom bookstitch.steps import steps\nsteps({FRAMES})"
    book.notebook("01-a", markdown("# A"), code(source, "hide-input"))
    book.saved("02-b", markdown("# B"), shown(quiz(ONE)))
    book.saved("c", markdown("# C"), shown(quiz(SEVERAL))).rename(book.root / "c.ipynb")  # a page that MyST-NB reads
    book.page("index", f"# Libro\n\n```{{toctree}}\nc\n```\n\n```{{quiz}}\n{ONE}```\n\n{marker(1, 2)}")
    configuration = (book.root / "conf.py").read_text("utf8")
    book.built()
    assert "Step by step" in prose(book)

    book.write("conf.py", f"{configuration}language = 'es_MX'\n")
    assert commands.build(book.root, strict=False) == 0
    assert re.findall(r"\b(?:Demo|Question|[Aa]nswers?|Right|Step|saved|Choose|Show|Hide)\b", prose(book) + prose(book, "c")) == []
    assert "Toggle" not in book.html()
    assert "Demostración 1" in prose(book)
    assert "Las respuestas son A, C y D." in prose(book, "c")
    assert "mathjax@" in book.html("c")

    write_catalog(book.root, "es", {"Question": "<b>Reto", "Next": "Sigue"})
    assert commands.build(book.root, strict=False) == 0
    assert prose(book).count("<b>Reto") == 4  # the two quizzes, and twice in the key
    assert 'translate("Sigue")' in book.html()
    assert counter.read_text() == "x"
