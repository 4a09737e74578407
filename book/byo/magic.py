"""For notebooks: after `%load_ext byo`, a cell that begins with `%%check engine.py` is that file, and running it checks it."""

from __future__ import annotations

from typing import Any

from byo.stages import CLUSTER, ENGINE, STAGES, Verdict, judge, progress

FINALE = len(STAGES)


def load_ipython_extension(shell: Any) -> None:
    from IPython.core.error import UsageError
    from IPython.display import display

    sources: dict[str, str] = {}

    def check(line: str, cell: str) -> None:
        """Check this cell as `engine.py` or `cluster.py`, stage by stage, up to the first one that goes wrong."""
        name = line.strip()
        if name not in (ENGINE, CLUSTER):
            raise UsageError(f"write `%%check {ENGINE}` or `%%check {CLUSTER}`")
        sources[name] = f"\n{cell}"  # the magic is the cell's first line
        for verdict in progress((name,), sources):
            display(verdict)  # type: ignore[no-untyped-call]

    def finale(_line: str) -> Verdict:
        """Run the last `engine.py` that was checked on the last `cluster.py`."""
        if missing := [name for name in STAGES[FINALE].files if name not in sources]:
            raise UsageError(f"first run the cell that begins with `%%check {missing[0]}`")
        return judge(FINALE, sources)

    shell.register_magic_function(check, "cell")
    shell.register_magic_function(finale, "line")
