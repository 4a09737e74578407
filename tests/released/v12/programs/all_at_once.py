"""The author edits every lesson before her first build with this version, which so has only the records of 0.13."""

import author

author.unpack()
for lesson, (old_text, new_text) in author.EDITS.items():
    author.edit(lesson, old_text, new_text)
author.build_and_report("after the upgrade and an edit of every lesson")
