"""A whole program in a page, for the reader to copy or download.

    ```{whole} ../examples/limited.py
    ```

Unlike `literalinclude`, it has no way to leave lines out. Its caption is the file's name, under which the commands of the page
run it.
"""

from __future__ import annotations

from pathlib import Path

from docutils import nodes
from sphinx import addnodes
from sphinx.util.docutils import SphinxDirective

LANGUAGES = {".py": "python", ".sql": "postgresql"}


class Program(SphinxDirective):
    required_arguments = 1

    def run(self) -> list[nodes.Node]:
        path = Path(self.env.relfn2path(self.arguments[0])[1])
        self.env.note_dependency(str(path))
        try:
            source = path.read_text("utf-8-sig")
        except (OSError, UnicodeError) as error:
            raise self.error(f"{self.arguments[0]} cannot be read: {error}") from error
        listing = nodes.literal_block(source, source, language=LANGUAGES.get(path.suffix, "text"))
        download = addnodes.download_reference("", "", nodes.Text("Download"), reftarget=self.arguments[0], refexplicit=True)
        for node in (listing, download):
            self.set_source_info(node)
        caption = nodes.paragraph("", "", nodes.strong("", path.name), nodes.Text(" "), download, classes=["program-name"])
        return [nodes.container("", caption, listing, classes=["program"])]
