"""`NodeProcess`: one child of a `LocalCluster`, seen from the parent.

**How it works.** Orders and their answers are matched by number, and reports arrive in between. When the pipe closes, all
waiting orders fail. A process that sends an unreadable report is killed, because its answers could not be read either. Any
that are still running are killed when the interpreter exits.
"""

from __future__ import annotations

import asyncio
import atexit
import contextlib
import logging
import os
import sys
from collections.abc import Callable
from typing import Any, TypeAlias

import msgspec

from durable.address import NodeAddress
from durable.cluster.local.trace_events import NodeEvent, Stamped
from durable.cluster.membership.member import Member, MemberStatus, NodeId
from durable.errors import ClusterError
from durable.os_compat import KILL, Process, set_paused, start_python
from durable.world import begin_later

log = logging.getLogger("durable")
START_S = 180.0
"""The limit for each phase of a cluster's start. It guards only against a hang: many Pythons start slowly on a busy laptop."""
LINE_BYTES_MAX = 2**26
"""Large enough for a report with the largest result, whose size can double as JSON inside JSON."""
TAIL_BYTES = 4_000

OnReport: TypeAlias = Callable[["NodeProcess", Member | None, MemberStatus | None], None]
OnEvent: TypeAlias = Callable[[Stamped], None]

_running_pids: dict[int, None] = {}


@atexit.register
def _kill_children() -> None:
    for process_id in list(_running_pids):
        with contextlib.suppress(OSError):  # it has ended
            os.kill(process_id, KILL)


class NodeProcess:
    """A process with a node in it. ``state`` is "running", "paused" or "gone".

    ``members`` is its last reported view, and ``owned`` its last reported partitions, with their epochs.
    """

    def __init__(self, node_id: NodeId, process: Process, on_report: OnReport, on_event: OnEvent | None = None) -> None:
        self.node_id = node_id
        self.address = NodeAddress("127.0.0.1", 0)
        self.boot = 0
        self.state = "running"
        self.members: dict[NodeId, Member] = {}
        self.owned: dict[int, int] = {}
        self.process_id = process.pid
        self._process = process
        self._on_report = on_report
        self._on_event = on_event
        self._last_order_number = 0
        self._pending_answers: dict[int, asyncio.Future[Any]] = {}
        self._start_future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._reader_task: asyncio.Task[None] | None = None
        _running_pids[process.pid] = None

    @classmethod
    async def start(
        cls, node_id: NodeId, setup: dict[str, Any], on_report: OnReport, on_event: OnEvent | None = None
    ) -> NodeProcess:
        """Start a process, and return once it listens. If it fails, raises `ClusterError` with its message."""
        pipe = asyncio.subprocess.PIPE
        child_program = "import sys; sys.path[:] = eval(sys.argv[1]); from durable.cluster.local.child import main; main()"
        process = await start_python(
            *("-c", child_program, repr(sys.path)),
            stdin=pipe,
            stdout=pipe,
            stderr=pipe,
            limit=LINE_BYTES_MAX,
            start_new_session=True,  # Jupyter's stop button interrupts the kernel's whole process group
            env={**os.environ, "CLUSTER_NODE_ID": node_id},
        )
        child = cls(node_id, process, on_report, on_event)
        child._reader_task = begin_later(child._read_reports())
        try:
            child._write(setup)
            async with asyncio.timeout(START_S):
                await asyncio.shield(child._start_future)
        except BaseException:
            await child.kill()
            raise
        return child

    async def order(self, action: str, **arguments: Any) -> Any:
        """Send an order, and return its answer. Raises `ClusterError` if it fails, or the process is paused or ends first."""
        if self.state != "running":
            raise ClusterError(f"{self.node_id} is {self.state}, and cannot be told to {action}")
        return await self._send_order(action, **arguments)

    async def set_tracing(self, is_on: bool) -> None:
        """Return once the node's earlier events have arrived. A paused node gets the order when it wakes."""
        if self.state == "paused":
            self._send_order("trace", on=is_on).cancel()
        else:
            with contextlib.suppress(ClusterError):  # it is gone
                await self.order("trace", on=is_on)

    def _send_order(self, action: str, **arguments: Any) -> asyncio.Future[Any]:
        self._last_order_number += 1
        answer = asyncio.get_running_loop().create_future()
        self._pending_answers[self._last_order_number] = answer
        self._write({"number": self._last_order_number, "do": action, **arguments})
        return answer

    def pause(self) -> None:
        """SIGSTOP."""
        if self.state == "running":
            set_paused(self._process, True)
            self.state = "paused"

    def resume(self) -> None:
        """SIGCONT."""
        if self.state == "paused":
            set_paused(self._process, False)
            self.state = "running"

    async def kill(self) -> None:
        """SIGKILL; returns when it is gone."""
        with contextlib.suppress(ProcessLookupError):
            self._process.kill()
        await self.wait_until_gone()

    async def wait_until_gone(self) -> None:
        """Wait until the process has ended and all of its output has been read."""
        if self._reader_task is not None:
            await asyncio.shield(self._reader_task)  # a caller that gives up must not cancel the reader

    def _write(self, message: dict[str, Any]) -> None:
        assert self._process.stdin is not None
        self._process.stdin.write(msgspec.json.encode(message) + b"\n")

    async def _read_reports(self) -> None:
        assert self._process.stdout is not None
        assert self._process.stderr is not None
        stderr_task = begin_later(_read_tail(self._process.stderr))
        reason = "ended before it answered"
        try:
            async for line in self._process.stdout:
                self._handle_report(msgspec.json.decode(line))
        except Exception as error:
            log.exception("a report of %s cannot be read: its process is killed", self.node_id)
            reason = f"was killed, as its report could not be read: {error}"
            with contextlib.suppress(ProcessLookupError):
                self._process.kill()
            await _read_tail(self._process.stdout)  # or the pipe would stay full for ever
        stderr_tail = await stderr_task
        await self._process.wait()
        _running_pids.pop(self.process_id, None)
        self.state = "gone"
        ended_error = ClusterError(f"the process of {self.node_id} {reason}. {stderr_tail}".strip())
        for future in (self._start_future, *self._pending_answers.values()):
            if not future.done():
                future.set_exception(ended_error)
        if not self._start_future.cancelled():
            self._start_future.exception()  # counts as seen: nobody may be waiting
        self._notify_listener(None, None)

    def _handle_report(self, report: dict[str, Any]) -> None:
        if "printed" in report:
            self._print(report["printed"])
            return
        if "event" in report and self._on_event is not None:
            self._on_event(msgspec.convert(report["event"], NodeEvent, str_keys=True))
            return
        if "members" in report:
            self.members = {member.node_id: member for member in msgspec.convert(report["members"], tuple[Member, ...])}
        if "owned" in report:
            self.owned = {int(partition): epoch for partition, epoch in report["owned"].items()}
        if "started" in report:
            self.address = NodeAddress.parse(report["started"])
            self.boot = report["boot"]
            self._start_future.set_result(None)
        if "answers" in report:
            order_number = report["answers"]  # which order this report answers
            answer_future = self._pending_answers.pop(order_number)
            if not answer_future.done():  # otherwise its caller has given up
                if "error" in report:
                    answer_future.set_exception(ClusterError(report["error"]))
                else:
                    answer_future.set_result(report["answer"])
        elif "error" in report and not self._start_future.done():
            self._start_future.set_exception(ClusterError(f"{self.node_id} did not start: {report['error']}"))
        if "changed" in report:
            previous_status = MemberStatus[report["was"]] if report["was"] else None
            self._notify_listener(msgspec.convert(report["changed"], Member), previous_status)
        else:
            self._notify_listener(None, None)

    def _print(self, line: str) -> None:
        encoding = getattr(sys.stdout, "encoding", None) or "utf8"
        with contextlib.suppress(OSError, ValueError):  # a closed output must not harm the node
            print(f"{self.node_id} │ {line}".encode(encoding, "replace").decode(encoding))  # noqa: T201

    def _notify_listener(self, member: Member | None, previous_status: MemberStatus | None) -> None:
        try:
            self._on_report(self, member, previous_status)
        except Exception:  # a bug in the listener, not in the child
            log.exception("a report of %s was heard, and whoever listens to it failed", self.node_id)


async def _read_tail(stream: asyncio.StreamReader) -> str:
    tail = b""
    while piece := await stream.read(TAIL_BYTES):
        tail = (tail + piece)[-TAIL_BYTES:]
    return tail.decode(errors="replace")
