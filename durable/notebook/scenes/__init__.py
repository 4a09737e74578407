"""Scenes: pictures of a failure and what came of it, drawn from what a run left behind. `durable.notebook` exports them.

All scenes use the same colours. Blue ran once, red ran twice or was refused, green is safe on the disk, and amber was caught by
the kill. The words in a scene say the same, so no meaning rests on colour alone.

Read in this order: `shapes` (what they are made of), `killed_calls` (the slider that moves a kill), `killed_saga`, and then one
subject each: `rallies`, `screens`, `timers`, `long_work`, `state_events` and `conversations`.
"""
