"""Runs one call in a separate process: for long computations, and for functions that must be stoppable.

The child imports the function's module and finds the function by its registered name. A function from a notebook or a
script's ``__main__`` is sent by cloudpickle, if that is installed. Arguments and result travel as JSON, as in the journal.
If the call is cancelled or times out, its process is killed, so the body never sees ``current_call().cancelled``. Whenever a
process ends without a reply, the programs that it has started are killed too.

The child writes frames to a dedicated pipe: any number of heartbeats and emitted values, which the node records as they
arrive, and then one reply. Without a reply the call has failed, and its next attempt finds the last heartbeat.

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
import sys
from collections.abc import Awaitable, Callable, Generator
from functools import partial
from pathlib import Path
from types import FunctionType, MethodType
from typing import Any, BinaryIO

import msgspec

from durable.errors import EncodingError, FunctionFailed, NotAllowedHere, OutcomeUnknown, ValueTooLarge
from durable.journal.codec import ANY, encode_value, to_msgpack
from durable.journal.entries import KEEPS_BUILT_INS
from durable.journal.retry import NO_RETRY, RetryPolicy
from durable.journal.values import registered_types, subclasses
from durable.os_compat import (
    Process,
    die_with_parent,
    group_dies_with_us,
    ignore_stop_signals,
    inherited_pipe,
    kill_group,
    read_pipe,
    start_python,
)
from durable.workflows import decimal_settings
from durable.workflows.call_context import CURRENT_CALL, Call
from durable.workflows.call_messages import CallOrder, CallReply, Progress
from durable.workflows.definition import function as register
from durable.workflows.function_definition import Function
from durable.workflows.registry import REGISTRY
from durable.workflows.signatures import MAIN

LENGTH_BYTES = 4
"""The size of the length prefix of each frame."""
EXIT_GRACE_S = 1.0
"""How long a child may take to exit after its reply, and how long its pipe is still read after it has exited."""


class _Order(msgspec.Struct):
    """Everything that the child needs to run one attempt."""

    call: CallOrder
    body: bytes | None
    """The pickled function, its `RetryPolicy.retry_if` and the registered types; or None if the child can import them."""
    file: str
    """The function's source file, for tracebacks."""
    path: list[str]
    """The parent's ``sys.path``."""
    value_bytes_max: int
    decimal_settings: dict[str, Any]
    classes: list[bytes] = []
    """The pickled subclasses that the arguments hold, if a notebook or script defines them."""


async def run_in_process(
    function: Function[..., Any],
    call_order: CallOrder,
    value_bytes_max: int,
    on_progress: Callable[[Progress], Awaitable[None]],
    on_reply: Callable[[], None],
) -> CallReply:
    """Run the function, and return how it ended. The pipe is not read while ``on_progress`` waits, which holds the body back.

    ``on_reply`` is called when the body has ended. Its process then has up to `EXIT_GRACE_S` to exit, before this returns.
    Raises `FunctionFailed` when its process died.
    """
    source_file = function.body.__code__.co_filename if isinstance(function.body, FunctionType) else ""
    pickled_function = _pickle_function(function)
    import_path = [folder or str(Path.cwd()) for folder in sys.path]  # an empty entry means the current folder
    pickled_classes = _pickle_subclasses(function, call_order.arguments_json)
    order = _Order(
        call_order, pickled_function, source_file, import_path, value_bytes_max, function.decimal_settings, pickled_classes
    )
    read_fd, write_fd = os.pipe()
    try:
        process = await start_python(
            *("-c", f"from durable.executors.processes import main; main({os.getpid()})"),
            stdin=asyncio.subprocess.PIPE,
            pipe=write_fd,
            start_new_session=True,  # so that Ctrl-C does not reach it; uvloop has no process_group
        )
    except BaseException:
        os.close(read_fd)
        raise
    finally:
        os.close(write_fd)
    reply = None
    try:
        with group_dies_with_us(process):
            reply = await _exchange_frames(process, to_msgpack(order), read_fd, on_progress)
        if reply is not None:
            on_reply()
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(process.wait(), EXIT_GRACE_S if reply is not None else None)
    finally:
        if reply is None:
            kill_group(process)  # a `kill` after this could reap the process before asyncio does, which then warns
        elif process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                process.kill()
        if process.returncode is None:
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
    return reply


async def _exchange_frames(
    process: Process, packed_order: bytes, read_fd: int, on_progress: Callable[[Progress], Awaitable[None]]
) -> CallReply | None:
    """Send the child its order, and read its frames. Return its reply, or None if it ends without one."""
    pipe_reader, close_pipe = await read_pipe(read_fd)
    progress_lock = asyncio.Lock()
    close_task = asyncio.create_task(_close_pipe_after_exit(process, progress_lock, close_pipe))
    try:
        assert process.stdin is not None
        with contextlib.suppress(BrokenPipeError, ConnectionResetError):  # it died before it had read the whole order
            process.stdin.write(packed_order)
            await process.stdin.drain()
        process.stdin.close()
        while True:
            frame_bytes = int.from_bytes(await pipe_reader.readexactly(LENGTH_BYTES))
            frame: Progress | CallReply = _decode_frame(await pipe_reader.readexactly(frame_bytes))
            if isinstance(frame, CallReply):
                return frame
            async with progress_lock:
                await on_progress(frame)
    except asyncio.IncompleteReadError:  # it has ended
        return None
    finally:
        close_task.cancel()
        close_pipe()


_decode_frame = msgspec.msgpack.Decoder(Progress | CallReply).decode


async def _close_pipe_after_exit(process: Process, progress_lock: asyncio.Lock, close_pipe: Callable[[], None]) -> None:
    """Close the pipe soon after the child has ended. Processes that it forked could keep the pipe open for ever.

    While the reader holds ``progress_lock``, the pipe may still hold the reply.
    """
    await process.wait()
    while True:
        was_busy = progress_lock.locked()
        await asyncio.sleep(EXIT_GRACE_S)
        if not (was_busy or progress_lock.locked()):
            break
    close_pipe()


def unencodable_error(function_name: str, encoding_error: BaseException) -> Exception:
    """Return the error of a call whose result cannot be recorded. Encoding runs the author's code, which may raise anything. But
    the body has done its work, so no retry policy may run it again."""
    if isinstance(encoding_error, EncodingError | ValueTooLarge):
        return encoding_error
    error = EncodingError(f"{function_name}: result cannot be recorded, because its type raises {type(encoding_error).__name__}")
    error.__cause__ = encoding_error
    return error


def _pickle_function(function: Function[..., Any]) -> bytes | None:
    if isinstance(function.body, MethodType):
        raise NotAllowedHere(
            f"{function.name} is a method, and its object cannot be sent to another process: executor='process' needs a function "
            "that takes everything it needs as arguments."
        )
    if function.__module__ not in MAIN:
        REGISTRY.check_found(function)
        return None
    return _pickle_for(function, (function.body, function.retry.retry_if, pickled_types()))


def _pickle_subclasses(function: Function[..., Any], arguments_json: bytes) -> list[bytes]:
    """A class that cannot be carried is left out: the child may not need it, and otherwise refuses its values."""
    pickled_classes = []
    for cls in subclasses.noted_classes(arguments_json):
        if cls.__module__ in MAIN:
            with contextlib.suppress(Exception):
                pickled_classes.append(_pickle_for(function, cls))
    return pickled_classes


def _pickle_for(function: Function[..., Any], contents: Any) -> bytes:
    try:
        import cloudpickle
    except ImportError:
        raise NotAllowedHere(
            f"{function.name} is defined in a notebook or script, and executor='process' needs cloudpickle to carry it into "
            "another process: run pip install '.[notebook]' in the clone of durable, or define it in a module."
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

    buffer = io.BytesIO()
    Pickler(buffer).dump(contents)
    return buffer.getvalue()


def pickled_types() -> list[bytes]:
    """Return what a child needs to register the types of a notebook or script, which it cannot import. A type that cannot be
    carried is left out: the child may not need it, and otherwise refuses its values."""
    pickled_hooks = []
    for hook in registered_types.user_hooks():
        with contextlib.suppress(Exception):
            import cloudpickle

            pickled_hooks.append(cloudpickle.dumps(hook))
    return pickled_hooks


def register_pickled_types(pickled_hooks: list[bytes]) -> None:
    import cloudpickle

    for pickled_hook in pickled_hooks:
        with contextlib.suppress(Exception):
            registered_types.add(cloudpickle.loads(pickled_hook))


def main(parent_pid: int) -> None:
    """Run in the child: read one order from standard input, and write its progress and one reply to its pipe."""
    die_with_parent(parent_pid)
    ignore_stop_signals()  # they are meant for the node, which decides when this process ends
    write_fd = inherited_pipe()
    with contextlib.suppress(OSError):  # there may be no standard error
        os.dup2(2, 1)  # keep the body's output out of the node's standard output
    sys.stdout = sys.stderr
    order = msgspec.msgpack.decode(sys.stdin.buffer.read(), type=_Order)
    sys.path[:] = order.path
    with os.fdopen(write_fd, "wb") as pipe:
        send_frame = partial(_write_frame, pipe)
        retry_policy = NO_RETRY
        try:
            _carried_classes = _load_classes(order)  # a base refers to its subclasses only weakly
            function = _load_function(order)
            retry_policy = function.retry
            if order.decimal_settings and order.call.encoding >= KEEPS_BUILT_INS:
                decimal_settings.apply(order.decimal_settings)
            reply = CallReply(_run_function(function, order.call, order.value_bytes_max, send_frame))
        except BaseException as error:
            reply = CallReply.from_error(error, retry_policy, order.value_bytes_max)
        send_frame(reply)


def _write_frame(pipe: BinaryIO, frame: Progress | CallReply) -> None:
    packed_frame = msgspec.msgpack.encode(frame)
    pipe.write(len(packed_frame).to_bytes(LENGTH_BYTES) + packed_frame)  # one write, because several threads may report progress
    pipe.flush()


def _load_classes(order: _Order) -> list[type]:
    if not order.classes:
        return []
    import cloudpickle

    return [cloudpickle.loads(pickled_class) for pickled_class in order.classes]


def _load_function(order: _Order) -> Function[..., Any]:
    if order.body is None:
        importlib.import_module(order.call.module)
        return REGISTRY.function(order.call.name, order.call.module)
    import cloudpickle

    body, retry_if, pickled_hooks = cloudpickle.loads(order.body)
    register_pickled_types(pickled_hooks)
    if isinstance(body, FunctionType):  # cloudpickle drops the file's name, which errors show
        body.__code__ = body.__code__.replace(co_filename=order.file)
    # an exception is recorded by name, and its class is looked up here
    body_globals = getattr(inspect.unwrap(body), "__globals__", {})
    vars(sys.modules["__main__"]).update(body_globals)
    return register(order.call.name, executor="process", retry=RetryPolicy(retry_if=retry_if))(body)


class _Sent:
    """The result of ``emit`` in a process. The write to the pipe has done all the waiting."""

    def __await__(self) -> Generator[Any, None, None]:
        yield from ()


def _run_function(
    function: Function[..., Any], order: CallOrder, value_bytes_max: int, send_frame: Callable[[Progress], None]
) -> bytes:
    args, kwargs = function.decode_arguments(order.arguments_json)
    own_pid = os.getpid()

    def encode_report(method_name: str, value: Any) -> bytes:
        if os.getpid() != own_pid:
            raise NotAllowedHere(f"{method_name}() is for the process of the function itself, not for those that it forks")
        return encode_value(value, method_name, value_bytes_max, order.encoding)

    def heartbeat(_: Call, details: Any) -> None:
        send_frame(Progress(heartbeat_json=encode_report("heartbeat", details)))

    def emit(call: Call, value: Any) -> _Sent:
        send_frame(Progress(emitted_json=encode_report("emit", value), resumes=call._resumes))
        return _Sent()

    address = order.address
    last_heartbeat = ANY.decode(order.last_heartbeat_json)
    call = Call(
        address.workflow_id,
        address.incarnation,
        address.run,
        address.sequence_number,
        order.attempt,
        last_heartbeat,
        heartbeat,
        order.epoch,
        _emit=emit,
        _encoding=order.encoding,
    )
    CURRENT_CALL.set(call)
    send_frame(Progress())
    result = function.body(*args, **kwargs)
    if inspect.isawaitable(result):
        result = asyncio.run(_await_result(result))
    try:
        return function.result_type.encode(result, f"{function.name}: result", value_bytes_max, order.encoding)
    except BaseException as encoding_error:
        raise unencodable_error(function.name, encoding_error) from encoding_error


async def _await_result(awaitable: Any) -> Any:
    return await awaitable
