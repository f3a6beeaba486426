"""Finds out what a suspended task does: which exceptions it handles, and which tasks it awaits.

Python has no public way to ask either, so `test_cancellation.py` checks this on each version.
"""

import asyncio
import gc
from collections.abc import Iterator
from types import AsyncGeneratorType, CoroutineType, GeneratorType
from typing import Any

_AWAITS = {CoroutineType: "cr_await", AsyncGeneratorType: "ag_await", GeneratorType: "gi_yieldfrom"}
# These objects pass an `await` on to the first object that they refer to.
_ADAPTERS = {
    "anext_awaitable",
    "async_generator_asend",
    "async_generator_athrow",
    "coroutine_wrapper",
}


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


def may_hide_cancellation(task: asyncio.Task[Any]) -> bool:
    """True if a variable, compiled code or SQLAlchemy's greenlet may raise a cancellation later."""
    for call in _calls(task):
        if type(call) not in _AWAITS:
            return True
        for kind in map(type, gc.get_referents(call)):
            if issubclass(kind, asyncio.CancelledError) or hasattr(kind, "gr_frame"):
                return True
    return False


def has_pending_cancellation(task: Any) -> bool:
    return bool(task._must_cancel or (task._fut_waiter and task._fut_waiter.cancelled()))


def awaited_tasks(task: Any) -> list[asyncio.Task[Any]]:
    """The unfinished tasks to which asyncio passes on this task's cancellation."""
    futures = [task._fut_waiter]
    for call in _calls(task):
        frame = getattr(call, "cr_frame", None)
        match frame and (frame.f_globals.get("__name__"), frame.f_code.co_name):
            case ("asyncio.taskgroups", "__aexit__"):
                futures += call.cr_frame.f_locals["self"]._tasks
            case ("asyncio.tasks", "wait_for"):
                futures.append(call.cr_frame.f_locals["fut"])
    for future in futures:
        futures += getattr(future, "_children", ())  # Those of `gather`.
    return [one for one in futures if isinstance(one, asyncio.Task) and not one.done()]
