"""Finds out what a suspended task does: which exceptions it handles, and which tasks it awaits.

Python has no public way to ask either, so `test_cancellation.py` checks this on each version.
"""

import asyncio
import gc
import sys
from collections.abc import Iterator
from types import AsyncGeneratorType, CoroutineType, FrameType, GeneratorType
from typing import Any

_AWAITS = {CoroutineType: "cr_await", AsyncGeneratorType: "ag_await", GeneratorType: "gi_yieldfrom"}
# These objects pass an `await` on to the first object that they refer to.
_ADAPTERS = {
    "anext_awaitable",
    "async_generator_asend",
    "async_generator_athrow",
    "coroutine_wrapper",
}
_GROUP_EXIT = "asyncio.taskgroups.__aexit__"
_WAIT_FOR = "asyncio.tasks.wait_for"


def _function(frame: FrameType) -> str:
    return f"{frame.f_globals.get('__name__')}.{frame.f_code.co_name}"


def _calls(task: asyncio.Task[Any]) -> Iterator[Any]:
    """Yields the task's coroutines, from the outermost. The last may be one of compiled code."""
    call: Any = task.get_coro()
    while call is not None and type(call).__name__ != "FutureIter":
        if type(call).__name__ in _ADAPTERS:
            call = gc.get_referents(call)[0]
        else:
            yield call
            call = getattr(call, _AWAITS.get(type(call), "cr_await"), None)


def handled_errors(task: asyncio.Task[Any]) -> list[BaseException]:
    """The exceptions for which the task is in an `except`, a `finally` or an `__aexit__`."""
    # A coroutine shows the collector its variables, then what it awaits, then that exception.
    last = [one for call in _calls(task) for one in gc.get_referents(call)[-1:]]
    return [one for one in last if issubclass(type(one), BaseException)]


def frames(task: asyncio.Task[Any]) -> list[FrameType]:
    """The frames of the task's coroutines, from the outermost."""
    return [frame for call in _calls(task) if (frame := getattr(call, "cr_frame", None))]


def call_under_wait_for(task: asyncio.Task[Any]) -> asyncio.Future[Any] | None:
    """The call that the task awaits through Python 3.11's `wait_for`.

    If that call ends before the task wakes up, `wait_for` swallows the task's cancellation.
    """
    calls = [one.f_locals["fut"] for one in frames(task) if _function(one) == _WAIT_FOR]
    is_affected = sys.version_info < (3, 12)
    return calls[0] if is_affected and calls and asyncio.isfuture(calls[0]) else None


def has_escaped_cancellation(call: asyncio.Future[Any]) -> bool:
    """True if the call has ended, and no cancellation has reached it."""
    if isinstance(call, asyncio.Task) and call.cancelling():
        return False
    # The future of `gather` never counts as cancelled.
    return call.done() and not (call.cancelled() or getattr(call, "_cancel_requested", False))


def has_pending_cancellation(task: Any) -> bool:
    return bool(task._must_cancel or (task._fut_waiter and task._fut_waiter.cancelled()))


def awaited_tasks(task: Any) -> list[asyncio.Task[Any]]:
    """The unfinished tasks to which asyncio passes on this task's cancellation."""
    futures = [task._fut_waiter]
    for frame in frames(task):
        if _function(frame) == _GROUP_EXIT:
            futures += frame.f_locals["self"]._tasks
        elif _function(frame) == _WAIT_FOR:
            futures.append(frame.f_locals["fut"])
    for future in futures:
        futures += getattr(future, "_children", ())  # Those of `gather`.
    return [one for one in futures if isinstance(one, asyncio.Task) and not one.done()]
