"""Runs one call in a separate process: for long computations, and for functions that must be stoppable.

The child imports the function's module and finds the function by its registered name. A function from a notebook or a
script's ``__main__`` is sent by cloudpickle, if that is installed. Arguments and result travel as JSON, as in the journal.
If the call is cancelled or times out, its process is killed, so the body never sees ``current_call().cancelled``.

The child writes frames to a dedicated pipe: any number of heartbeats, which the node records as they arrive, and then one
reply. Without a reply the call has failed, and its next attempt finds the last heartbeat.

A Ctrl-C or SIGTERM that is meant for the node does not reach the body. The child ends with the node, and a call that has no
result by then runs again, here or elsewhere.
"""

from __future__ import annotations

import asyncio
import contextlib
import importlib
import inspect
import io
import os
import signal
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path
from types import FunctionType, MethodType
from typing import Any, BinaryIO

import msgspec

from durable.errors import EncodingError, FunctionFailed, NotAllowedHere, OutcomeUnknown, ValueTooLarge
from durable.journal import failures
from durable.journal.codec import ANY, encode_value
from durable.journal.entries import Failure
from durable.journal.retry import class_name
from durable.os_compat import STOP_SIGNALS, Process, die_with_parent, inherited_pipe, read_pipe, start_python
from durable.workflows.call_context import CURRENT_CALL, Call
from durable.workflows.definition import function as register
from durable.workflows.function_definition import Function
from durable.workflows.registry import REGISTRY
from durable.workflows.signatures import MAIN

LENGTH_BYTES = 4
"""The size of the length prefix of each frame."""
LAST_S = 1.0
"""How long a child may take to exit after its reply, and how long its pipe is still read after it has exited."""


class _Order(msgspec.Struct):
    """Everything that the child needs to run one attempt."""

    module: str
    name: str
    body: bytes | None
    """The pickled function, or None if the child can import it."""
    file: str
    """The function's source file, for tracebacks."""
    arguments: bytes
    path: list[str]
    """The parent's ``sys.path``."""
    address: tuple[str, bytes, int, int]
    """The call's workflow id, incarnation, run and sequence number."""
    attempt: int
    epoch: int
    last_heartbeat_json: bytes
    value_bytes_max: int


class _Beat(msgspec.Struct, tag=True):
    details_json: bytes


class _Reply(msgspec.Struct, tag=True):
    output_json: bytes | None = None
    error: Failure | None = None
    error_types: tuple[str, ...] = ()
    """The names of the exception's class and its bases, for `RetryPolicy.no_retry`."""


async def run_in_process(
    function: Function[..., Any], arguments_json: bytes, call: Call, value_bytes_max: int, beat: Callable[[bytes], None]
) -> bytes:
    """Run the function, and return its result as JSON. ``beat`` receives the JSON of each heartbeat as it arrives.

    Raises what the function raised, or `FunctionFailed` when its process died.
    """
    order = _Order(
        module=function.__module__,
        name=function.name,
        body=_pickled(function),
        file=function.body.__code__.co_filename if isinstance(function.body, FunctionType) else "",
        arguments=arguments_json,
        path=[p or str(Path.cwd()) for p in sys.path],
        address=(call.workflow_id, call._incarnation, call.run, call.sequence_number),
        attempt=call.attempt,
        epoch=call.epoch,
        last_heartbeat_json=encode_value(call.last_heartbeat, "heartbeat", value_bytes_max),
        value_bytes_max=value_bytes_max,
    )
    ours, theirs = os.pipe()
    try:
        process = await start_python(
            *("-c", f"from durable.runtime.executors.processes import main; main({os.getpid()})"),
            stdin=asyncio.subprocess.PIPE,
            pipe=theirs,
            start_new_session=True,  # so that Ctrl-C does not reach it; uvloop has no process_group
        )
    except BaseException:
        os.close(ours)
        raise
    finally:
        os.close(theirs)
    try:
        reply = await _converse(process, msgspec.msgpack.encode(order), ours, beat)
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(process.wait(), LAST_S if reply is not None else None)
    finally:
        if process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                process.kill()
            await process.wait()
    if reply is None:
        if function.once:
            raise OutcomeUnknown(
                f"the process of {function.name} ended with code {process.returncode} before it answered. It may have "
                "happened or not. It is declared once=True, so it is not run again."
            )
        raise FunctionFailed(
            "ProcessDied", f"the process of {function.name} ended with code {process.returncode} before it answered"
        )
    if reply.error is not None:
        error = failures.told(reply.error)
        if isinstance(error, FunctionFailed):  # its `RetryPolicy` needs the original classes
            vars(error)["error_types"] = reply.error_types  # without running its class's `__setattr__`
        raise error
    return reply.output_json or b"null"


async def _converse(process: Process, order: bytes, ours: int, beat: Callable[[bytes], None]) -> _Reply | None:
    """Send the child its order, and read its frames. Return its reply, or None if it ends without one."""
    heard, close = await read_pipe(ours)
    ending = asyncio.create_task(_hang_up(process, close))
    try:
        assert process.stdin is not None
        with contextlib.suppress(BrokenPipeError, ConnectionResetError):  # it died before it had read the whole order
            process.stdin.write(order)
            await process.stdin.drain()
        process.stdin.close()
        while True:
            size = int.from_bytes(await heard.readexactly(LENGTH_BYTES))
            frame: _Beat | _Reply = msgspec.msgpack.decode(await heard.readexactly(size), type=_Beat | _Reply)
            if isinstance(frame, _Reply):
                return frame
            beat(frame.details_json)
    except asyncio.IncompleteReadError:  # it has ended
        return None
    finally:
        ending.cancel()
        close()


async def _hang_up(process: Process, close: Callable[[], None]) -> None:
    """Close the pipe soon after the child has ended. Processes that it forked could keep the pipe open for ever."""
    await process.wait()
    await asyncio.sleep(LAST_S)
    close()


def unencodable(name: str, problem: BaseException) -> Exception:
    """Return the error of a call whose result cannot be recorded. Encoding runs the author's code, which may raise anything. But
    the body has done its work, so no retry policy may run it again."""
    if isinstance(problem, EncodingError | ValueTooLarge):
        return problem
    error = EncodingError(f"{name}: result cannot be recorded, because its type raises {type(problem).__name__}")
    error.__cause__ = problem
    return error


def _pickled(function: Function[..., Any]) -> bytes | None:
    if isinstance(function.body, MethodType):
        raise NotAllowedHere(
            f"{function.name} is a method, and its object cannot be sent to another process: executor='process' needs a function "
            "that takes everything it needs as arguments."
        )
    if function.__module__ not in MAIN:
        REGISTRY.check_found(function)
        return None
    try:
        import cloudpickle
    except ImportError:
        raise NotAllowedHere(
            f"{function.name} is defined in a notebook or script, and executor='process' needs cloudpickle to carry it into "
            "another process: pip install 'durable-book[notebook]', or define it in a module."
        ) from None

    class Pickler(cloudpickle.CloudPickler):  # type: ignore[misc]
        def reducer_override(self, value: Any) -> Any:
            """msgspec caches on a class what it knows about it. The cache cannot be pickled, and msgspec can make it again."""
            if isinstance(value, type) and "__msgspec_cache__" in vars(value):
                del value.__msgspec_cache__  # type: ignore[attr-defined]
            if isinstance(value, type(msgspec.Struct)) and value.__module__ in MAIN:
                raise NotAllowedHere(
                    f"{function.name} uses {value.__qualname__}, a msgspec.Struct that is defined in a notebook or script, and it "
                    "would lose its fields on the way into another process: define it in a module, or make it a dataclass."
                )
            return super().reducer_override(value)

    pickled = io.BytesIO()
    Pickler(pickled).dump(function.body)
    return pickled.getvalue()


def main(parent_id: int) -> None:
    """Run in the child: read one order from standard input, and write heartbeats and one reply to its pipe."""
    die_with_parent(parent_id)
    for number in STOP_SIGNALS:
        signal.signal(number, _stay)  # not SIG_IGN, which the programs that the body starts would inherit
    theirs = inherited_pipe()
    with contextlib.suppress(OSError):  # there may be no standard error
        os.dup2(2, 1)  # keep the body's output out of the node's standard output
    sys.stdout = sys.stderr
    order = msgspec.msgpack.decode(sys.stdin.buffer.read(), type=_Order)
    sys.path[:] = order.path
    with os.fdopen(theirs, "wb") as parent:
        try:
            reply = _Reply(output_json=_call(order, partial(_say, parent)))
        except BaseException as error:
            reply = _Reply(error=failures.record(error), error_types=tuple(class_name(kind) for kind in type(error).__mro__))
        _say(parent, reply)


def _stay(number: int, frame: Any) -> None:
    """Ignore a signal. It was meant for the node, which decides when this process ends."""


def _say(parent: BinaryIO, frame: _Beat | _Reply) -> None:
    data = msgspec.msgpack.encode(frame)
    parent.write(len(data).to_bytes(LENGTH_BYTES) + data)  # one write, because several threads may send heartbeats
    parent.flush()


def _call(order: _Order, say: Callable[[_Beat], None]) -> bytes:
    if order.body is not None:
        import cloudpickle

        body = cloudpickle.loads(order.body)
        if isinstance(body, FunctionType):  # cloudpickle drops the file's name, which errors show
            body.__code__ = body.__code__.replace(co_filename=order.file)
        # an exception is recorded by name, and its class is looked up here
        vars(sys.modules["__main__"]).update(getattr(inspect.unwrap(body), "__globals__", {}))
        function: Function[..., Any] = register(order.name, executor="process")(body)
    else:
        importlib.import_module(order.module)
        function = REGISTRY.function(order.name, order.module)
    args, kwargs = function.decode_arguments(order.arguments)

    own_id = os.getpid()

    def beat(_: Call, details: Any) -> None:
        if os.getpid() != own_id:
            raise NotAllowedHere("heartbeat() is for the process of the function itself, not for those that it forks")
        say(_Beat(encode_value(details, "heartbeat", order.value_bytes_max)))

    call = Call(*order.address, order.attempt, ANY.decode(order.last_heartbeat_json), beat, order.epoch)
    CURRENT_CALL.set(call)
    result = function.body(*args, **kwargs)
    if inspect.isawaitable(result):
        result = asyncio.run(_wait(result))
    try:
        return function.result_type.encode(result, f"{function.name}: result", order.value_bytes_max)
    except BaseException as problem:
        raise unencodable(function.name, problem) from problem


async def _wait(awaitable: Any) -> Any:
    return await awaitable
