"""A PDF is printed only when something in it has changed, and is never stale."""

from __future__ import annotations

import pytest

pytest.importorskip("pypdf", reason="the extra `publish` is not installed")

from bookstitch import messages
from bookstitch.caching import store
from bookstitch.config.settings import Settings
from bookstitch.publishing import pdf, pdf_record
from bookstitch.sphinx_engine import commands
from pypdf import PdfReader
from sphinxbook import new_project

PICTURE = '<svg xmlns="http://www.w3.org/2000/svg" width="200" height="40"><text x="5" y="25">{}</text></svg>'


@pytest.fixture
def new_record(tmp_path):
    """Return a function that makes the record of one PDF, as each build does."""
    settings = Settings.make(tmp_path, tmp_path / "_build", {})
    settings.cache.mkdir(parents=True)
    return lambda cover="Rivers": pdf_record.PdfRecord(settings, tmp_path / "book.pdf", cover)


def print_with(record, *addresses):
    with record.recording():
        for address in addresses:
            record.note_address(address)
        record.pdf_path.write_text("printed")


@pytest.mark.parametrize("name", ["a picture.svg", "missing.css", "book.pdf"])
def test_pdf_is_stale_once_a_loaded_or_missed_file_or_the_pdf_itself_is_written(new_record, tmp_path, name):
    (tmp_path / "a picture.svg").write_text("Spring")
    print_with(new_record(), (tmp_path / "a picture.svg").as_uri() + "?v=1", (tmp_path / "missing.css").as_uri(), "data:,")
    assert new_record().is_current()
    (tmp_path / name).write_text("Autumn")
    assert not new_record().is_current()


def test_pdf_is_stale_with_other_options(new_record):
    print_with(new_record())
    assert not new_record("Lakes").is_current()


def test_deleted_pdf_is_stale(new_record, tmp_path):
    print_with(new_record())
    (tmp_path / "book.pdf").unlink()
    assert not new_record().is_current()


@pytest.mark.parametrize("address", ["https://example.org/chart.js", "file://server/share/chart.js"])
def test_print_with_a_remote_address_is_not_kept(new_record, address):
    print_with(new_record(), address)
    assert not new_record().is_current()


def test_print_that_warns_is_not_kept(new_record, monkeypatch):
    monkeypatch.setattr(pdf.log.logger, "callHandlers", lambda _message: None)  # an earlier test's build may have left some
    record = new_record()
    with record.recording():
        pdf.log.warning("a formula fails in the PDF")
        record.pdf_path.write_text("printed")
    assert not new_record().is_current()


def test_interrupted_print_is_not_kept(new_record):
    print_with(new_record())
    record = new_record()

    def write_half():
        with record.recording():
            record.pdf_path.write_text("pri")
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        write_half()
    assert not new_record().is_current()


@pytest.mark.parametrize("change", ["day", "translation", "bookstitch/pdf.py", "fonts/noto/new.ttf"])
def test_printer_changes_with_the_day_the_words_and_the_tools(tmp_path, monkeypatch, change):
    monkeypatch.setenv("SOURCE_DATE_EPOCH", "0")
    monkeypatch.setattr(store, "GENERATOR", tmp_path / "bookstitch")
    monkeypatch.setattr(pdf_record, "FONT_FOLDERS", [str(tmp_path / "fonts")])
    digest_before = pdf_record.printer_digest()
    assert pdf_record.printer_digest() == digest_before
    if change == "day":
        monkeypatch.setenv("SOURCE_DATE_EPOCH", "86400")
    elif change == "translation":
        monkeypatch.setattr(messages, "catalog", lambda: {"Contents": "Inside"})
    else:
        (tmp_path / change).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / change).write_text("new")
    assert pdf_record.printer_digest() != digest_before


@pytest.mark.skipif(not pdf.chromium(), reason="there is no Chromium (Debian: apt-get install chromium)")
@pytest.mark.slow
@pytest.mark.browser
def test_build_prints_only_the_pdfs_that_have_changed(tmp_path, monkeypatch):
    monkeypatch.setenv("SOURCE_DATE_EPOCH", "0")
    book = new_project(tmp_path)
    book.configure(pdf="book.pdf", handouts={"lakes.pdf": ["lakes"]})
    book.page("index", "# Water\n\n```{toctree}\nrivers\nlakes\n```\n")
    book.page("rivers", "# Rivers\n\n![A gauge](gauge.svg)\n")
    book.page("lakes", "# Lakes\n")
    book.write("gauge.svg", PICTURE.format("Spring"))
    paths = [book.root / "_build/html" / name for name in ("book.pdf", "lakes.pdf")]

    def print_anew():
        """Build, and return the text of each PDF that the build has written."""
        old_times = {path: path.stat().st_mtime_ns for path in paths if path.exists()}
        assert commands.build(book.root, strict=False) == 0
        new_paths = [path for path in paths if path.stat().st_mtime_ns != old_times.get(path)]
        return {path.name: " ".join(sheet.extract_text() for sheet in PdfReader(path).pages) for path in new_paths}

    assert print_anew().keys() == {"book.pdf", "lakes.pdf"}
    assert print_anew() == {}

    book.write("gauge.svg", PICTURE.format("Autumn"))
    texts = print_anew()
    assert texts.keys() == {"book.pdf"}
    assert "Autumn" in texts["book.pdf"]

    book.page("lakes", "# Lakes\n\nThey freeze.\n")
    texts = print_anew()
    assert "They freeze" in texts["book.pdf"]
    assert "They freeze" in texts["lakes.pdf"]
