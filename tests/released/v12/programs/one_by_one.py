"""The author upgrades, and her first build runs nothing. Then she edits one lesson at a time, and builds after each edit."""

import author

author.unpack()
author.build_and_report("after the upgrade")
print("  it runs", [page for page, lines in author.outputs_by_page().items() if lines[0] != "run then"])
for lesson, (old_text, new_text) in author.EDITS.items():
    author.edit(lesson, old_text, new_text)
    author.build_and_report(f"after an edit of {lesson}")
