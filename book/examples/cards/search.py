"""Looks for a text in the files of a folder, as `grep -r` would: ``python search.py TEXT FOLDER``."""

import sys
from pathlib import Path

text, folder = sys.argv[1:]
found = any(text.encode() in file.read_bytes() for file in Path(folder).rglob("*") if file.is_file())
print(f"{text} is {'in' if found else 'not in'} {folder}")
sys.exit(0 if found else 1)
