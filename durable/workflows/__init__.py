"""Chapter 2: what an author writes, and the pure machine that runs it.

In reading order: `definition` (``@workflow``, ``@function``), `context` (what an author calls), `operation` (what a call
returns), `loop` (asyncio without I/O), `machine` (completions in, commands out), `replaying` (a machine from a journal).
Then the features on top: `saga`, `questions`, `lint`, `limit`, `schedules`, `cron`, `observer`.
"""
