"""How `stores/course.tar.xz` was made, by release 0.13.0 itself. It need not run again."""

import contextlib
import io
import os
import sys
import tarfile
import tempfile
from pathlib import Path

import nbformat
from nbformat.v4 import new_code_cell, new_markdown_cell, new_notebook

HERE = Path(__file__).resolve().parent
sys.dont_write_bytecode = True
sys.path.insert(0, str(HERE / "programs"))

import author  # noqa: E402

CONF = """\
project = "Rain"
extensions = ["bookstitch"]
exclude_patterns = [".*"]
bookstitch_chapters = True
bookstitch_run = True
bookstitch_results = "_results"
bookstitch_assignments = "student"
bookstitch_launch = ["zip"]
bookstitch_local_mathjax = False
"""
INDEX = """\
# Rain

```{toctree}
:glob:

[0-9]*
```

<!-- @demo:num="1" -->
"""
FILES = {"conf.py": CONF, "index.md": INDEX, "data/rain.csv": "3\n5\n"}

BOOKS = """\
import sqlite3

db = sqlite3.connect('library.db')
db.execute('create table if not exists books (title)')
db.executemany('insert into books values (?)', [('Emma',), ('Dracula',)])
db.commit()
print(*[title for (title,) in db.execute('select title from books')])
db.close()"""
MORE_BOOKS = """\
import sqlite3

db = sqlite3.connect('library.db')
db.execute('insert into books values (?)', ['Ulysses'])
db.commit()
print(*[title for (title,) in db.execute('select title from books')])
db.close()"""
LOG = """\
with open('station.log', 'a') as log:
    print('gauge checked', file=log)
with open('station.log') as log:
    print(log.read(), end='')"""
ASK = """\
import json
from urllib.request import urlopen

answers = {}
if os.path.exists('replies.jsonl'):
    with open('replies.jsonl') as file:
        answers = dict(json.loads(line) for line in file)
for question in ['rain']:
    if question not in answers:
        answers[question] = urlopen(os.environ['SERVICE'] + question).read().decode()
        with open('replies.jsonl', 'a') as file:
            print(json.dumps([question, answers[question]]), file=file)
    print(answers[question])"""
CLEAN = """\
table = 'rain'
with open(f'data/{table}.csv') as file:
    millimetres = [int(line) * 10 for line in file]
with open(f'data/{table}.csv', 'w') as file:
    file.writelines(f'{value}\\n' for value in millimetres)
print(*millimetres)"""
SHEET = """\
year = 2023
table = 'rain'
with open(f'data/{table}.csv') as file:
    print('report for', year, 'on', *file.read().split())"""
"""Because of the computed name, the zip gets every table in `data`, except those that the solution has written."""
SOLUTION = """\
### BEGIN SOLUTION
name = '.'.join([str(year), 'csv'])
with open(os.path.join('data', name), 'w') as file:
    file.write('model answer'.upper())
### END SOLUTION"""
ORDERS = """\
import durable


@durable.workflow
async def order(ctx, item: str) -> str:
    return item


async with durable.open('orders.db') as runtime:
    handle = await runtime.submit(order, 'milk', workflow_id='order-1')
    print('ordered', await handle.result())"""
CELLS_BY_LESSON = {
    "1-books.ipynb": [BOOKS],
    "2-more-books.ipynb": [MORE_BOOKS],
    "3-log.ipynb": [LOG],
    "4-ask.ipynb": [ASK],
    "5-clean.ipynb": [CLEAN],
    "6-sheet.ipynb": [SHEET, SOLUTION],
    "demos/01-orders.ipynb": [ORDERS],
}
EDITS = {
    "3-log.ipynb": ("gauge checked", "gauge read"),
    "4-ask.ipynb": ("'rain'", "'rain', 'snow'"),
    "6-sheet.ipynb": ("year = 2023", "year = 2024"),  # 2023.csv stays, and no later run writes it again
    "demos/01-orders.ipynb": ("milk", "tea"),
}
"""What the author changes between her first build and her second."""


def write_course() -> None:
    text_by_name = dict(FILES)
    for lesson, sources in CELLS_BY_LESSON.items():
        title = new_markdown_cell(f"# {Path(lesson).stem}")
        cells = map(new_code_cell, ["import os\n\nprint('run', os.environ['WHEN'])", *sources])
        kernel = {"name": "python3", "display_name": "Python 3", "language": "python"}
        text_by_name[lesson] = nbformat.writes(new_notebook(cells=[title, *cells], metadata={"kernelspec": kernel}))
    for name, text in text_by_name.items():
        (author.COURSE / name).parent.mkdir(parents=True, exist_ok=True)
        (author.COURSE / name).write_text(text, "utf8")


def build() -> None:
    done = author.build(when="then")
    print(done.stdout)
    done.check_returncode()


def blank_local_paths() -> None:
    """Two files of each store hold paths of this machine. They keep their sizes and times, which the records have."""
    for path in [*author.COURSE.rglob("HOST"), *author.COURSE.rglob("LOG")]:
        old_stat = path.stat()
        path.write_bytes(b" " * old_stat.st_size)
        os.utime(path, ns=(old_stat.st_atime_ns, old_stat.st_mtime_ns))


def pack() -> None:
    """Store the folder with exact times. Of `_build`, store only the record of the files that runs have made."""
    with tarfile.open(HERE / "stores/course.tar.xz", "w:xz") as archive:
        for path in sorted(filter(Path.is_file, author.COURSE.rglob("*"))):
            if "_build" in path.parts and path.name != "products.json":
                continue
            content = path.read_bytes()
            for local_folder in (Path.cwd(), sys.prefix):
                assert str(local_folder).encode() not in content, path
            member = tarfile.TarInfo(path.as_posix())
            member.size = len(content)
            seconds, nanoseconds = divmod(path.stat().st_mtime_ns, 10**9)
            member.pax_headers = {"mtime": f"{seconds}.{nanoseconds:09}"}
            archive.addfile(member, io.BytesIO(content))


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        write_course()
        build()
        for lesson, (old_text, new_text) in EDITS.items():
            author.edit(lesson, old_text, new_text)
        build()
        blank_local_paths()
        build()  # the results of the chapters on SQLite depend on the content of every data file
        pack()
