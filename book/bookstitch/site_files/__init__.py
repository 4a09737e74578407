"""Decides which files the site has, and keeps them up to date.

`page_discovery` tells pages from notebooks. `private_pages` and `linked_files` keep private files out of the site, and
`public_copies` a teacher's solutions. The `gate` stops a build that would publish either all the same. `site_plan` lists the site's
files, `site_record` remembers them, and `site_update` deletes those that have left. `incremental` decides which pages a second
build must redo, and `quoted` tells it what they show of others.
"""
