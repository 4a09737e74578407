"""The logger of a workflow. It is silent during a replay, so that each line appears once."""

from __future__ import annotations

import logging
from typing import Any

from durable.journal.failures import one_line


class ReplaySilent(logging.LoggerAdapter[Any]):
    def isEnabledFor(self, level: int) -> bool:  # noqa: N802
        machine: Any = (self.extra or {})["machine"]
        is_being_dropped = machine.loop.is_dead and machine.loop.is_running()  # parking runs the code's ``finally`` blocks
        return not machine.is_replaying and not is_being_dropped and super().isEnabledFor(level)

    def log(self, level: int, msg: object, *args: object, **kwargs: Any) -> None:
        if self.isEnabledFor(level):
            machine: Any = (self.extra or {})["machine"]
            prefix = f"[{one_line(machine.workflow_id)}]"
            if args:  # with arguments, the line is a format
                prefix = prefix.replace("%", "%%")
            kwargs["stacklevel"] = kwargs.get("stacklevel", 1) + 1
            self.logger.log(level, f"{prefix} {msg}", *args, **kwargs)
