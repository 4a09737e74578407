"""Does the course that release v12 stored upgrade without a question? It is `../v5/check_programs.py` with this folder's programs.

python check_programs.py [NAME ...]  # exit status 0, or 1 with the difference for each that prints something else
"""

import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.dont_write_bytecode = True
sys.path.insert(0, str(HERE.parent / "v5"))

import check_programs  # noqa: E402

check_programs.PROGRAMS = HERE / "programs"
check_programs.NEEDS = dict.fromkeys(["one_by_one", "all_at_once"], "nbclient rocksdict")
sys.exit(check_programs.main())
