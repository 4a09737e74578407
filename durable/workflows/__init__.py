"""What an author writes, and the pure machine that runs it.

In reading order: `definition` (``@workflow``, ``@function``), what they make (`workflow_definition`, `function_definition`,
`signatures`), `registry` (code by its name), `call_context` (what a function sees), `call_messages` (the same for another process),
`context` (what an author calls) with `call_options`, `operation` and `child` (what a call returns), `event_loop` (asyncio without
I/O), `machine` (completions in, commands out), `replayer` (a machine from a journal), `refusals` (operations that raise at once),
`retry_planner`. Then the features on top: `saga` with `saga_step`, `compensation`, `saga_scopes`, `rollbacks` and `old_sagas`;
`questions`, `changing_values`, `lint` with `missing_awaits` and `state_changes`, `limit`, `schedules`, `cron`, `observer`,
`replay_logging`, `decimal_settings`.
"""
