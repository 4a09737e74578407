"""The checker of "Build your own": it runs a reader's code, breaks things, and tells the shortest story that goes wrong.

    python -m byo start my-engine     writes the starting files
    python -m byo check               says how far they get

It needs only the standard library, so the same code runs in a terminal, in a notebook and in a page of the book. It is no sandbox:
the reader's code runs with all the rights of the checker's process.

Read the modules in this order:

    stages       the thirteen stages, and the verdict on one of them
    program      the reader's file, loaded afresh for each simulated process
    timeline     what happened in a run, as text; `drawing` makes a picture of it

    scenarios    part I: the workflows of each stage
    world        what an engine can do: a disk, a bank, a clock and an inbox
    witness      what the workflow is told, and the rules for that
    crashes      the search through every kill, and every pair of kills
    real         the same engine on a real file, with real kills

    ring         part II: stage 9
    network      nodes, packets and faults
    detector     stage 10
    replicas     stages 11 and 12
    failover     the finale, which joins both parts

    workspace    the reader's files: how they are written and read
    magic        `%%check`, for notebooks
    grading      a folder of submissions, as a table
"""

from byo.magic import load_ipython_extension
from byo.stages import STAGES, Verdict, judge
from byo.workspace import check

__all__ = ["STAGES", "Verdict", "check", "judge", "load_ipython_extension"]
