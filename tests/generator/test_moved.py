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
RELEASED_IN_PACKAGES = {
    "browser": "data_files",
    "notebooks": """
        assignments backups cache_keys endless environment failures inputs kernel kernel_launcher kernel_plots leaks
        nbgrader_config nbgrader_marks notices ordering originals otter_marks output_limit products public reasons record
        regions run_record run_rules run_watch runner scheduler solution_files tracebacks writing_code
    """,
    "publishing": "site_record",
    "sphinx_engine": """
        anchors blocks copy_links directive_cache editable_cells equation_numbers gallery headings incremental line_wrapping
        linked_files links mime_types notebook_tokens page_discovery page_parser private_pages public_copies render renderer
        site_plan site_update slides stitch widget_nodes
    """,
    "stitching": """
        divs formula_search formulas_first jupyter_cells jupyter_markdown nbsphinx_cells outline raw_html widget_controls
        widget_drawing
    """,
}


def test_every_released_path_gives_the_module_itself():
    dotted_names = [f"{package}.{name}" for package, names in RELEASED_IN_PACKAGES.items() for name in names.split()]
    for name in [*RELEASED.split(), *dotted_names, "privacy"]:
        module = importlib.import_module(f"bookstitch.{name}")
        assert module is sys.modules[module.__spec__.name]


@pytest.mark.parametrize(
    ("old_path", "new_path", "names"),
    [
        ("adoption.projects", "config.config_files", "SPHINX_OPTION"),
        ("adoption.titles", "privacy.public", "REMOVING_TAGS"),
        ("adoption.toc_file", "adoption.toc_insertion", "with_pages rows_of_parts is_in_shared_part end_of_item"),
        ("notebooks.leaks", "widgets.trees", "WIDGET_STATE"),
        ("notebooks.runner", "notebooks.results", "allow_errors with_outputs"),
        ("sphinx_engine.drafts", "stitching.build_state", "DRAFT"),
    ],
)
def test_a_name_that_has_moved_is_still_in_its_old_module(old_path, new_path, names):
    old_module = importlib.import_module(f"bookstitch.{old_path}")
    new_module = importlib.import_module(f"bookstitch.{new_path}")
    for name in names.split():
        assert getattr(old_module, name) is getattr(new_module, name)
    assert not hasattr(old_module, "never_there")


@pytest.mark.slow
def test_pydoc_describes_a_directive_by_its_short_path():
    done = subprocess.run([sys.executable, "-m", "pydoc", "bookstitch.terminal"], capture_output=True, text=True, check=True)
    assert "@kill TEXT" in done.stdout
