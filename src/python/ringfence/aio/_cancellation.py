"""Cancels the block of a lost lock until it has stopped, and lets its clean-up finish."""

import asyncio
from types import CoroutineType
from typing import Any

from .._base import errors_since
from ._inspection import (
    awaited_tasks,
    handled_errors,
    has_pending_cancellation,
    may_hide_cancellation,
)

# Seconds between two rounds of checks.
_PAUSE = 0.05
# A round lasts this many turns of the loop. A cancellation needs a turn for each nested task, and
# Python 3.11's `wait_for` swallows it in most turns of a quick call.
_TURNS = 16
# Seconds for a clean-up that can't be told from work.
_GRACE = 2


class Cancellation:
    """The cancellations of one block. `earlier` is the exception under which the block began."""

    def __init__(self, task: asyncio.Task[Any], earlier: BaseException | None) -> None:
        self._task = task
        self._earlier = earlier
        self._loop = task.get_loop()
        self._requests = 0
        # The tasks that must stop, each with the first error that it has handled since its
        # cancellation. A child may outlive the block, because `gather` doesn't wait for all.
        self._stopping: dict[asyncio.Task[Any], BaseException | None] = {task: None}
        self._lost_at: float | None = None
        self._cancel(task)

    def insist(self) -> None:
        """From now on, repeats the cancellation whenever the work swallows it."""
        if self._lost_at is None:
            self._lost_at = self._loop.time()
            self._check(0, self._lost_at)

    def withdraw(self) -> None:
        """Takes each request back, at the end of the block."""
        self._stopping.pop(self._task, None)
        for _ in range(self._requests):
            self._task.uncancel()

    def _cancel(self, task: asyncio.Task[Any]) -> None:
        self._stopping[task] = None
        if task.cancel() and task is self._task:
            self._requests += 1

    def _check(self, turn: int, lost_at: float) -> None:
        age = self._loop.time() - lost_at
        tasks = list(self._stopping)
        for task in tasks:
            if task.done() or not (task is self._task or task.cancelling()):
                del self._stopping[task]
            elif children := {one for one in awaited_tasks(task) if one.cancelling()}:
                for child in children.difference(self._stopping):
                    self._stopping[child] = None
                    tasks.append(child)
            elif not self._is_unwinding(task):
                patience = _GRACE if may_hide_cancellation(task) else _PAUSE
                if age >= patience:
                    self._repeat(task)
        if self._stopping and turn < _TURNS:
            self._loop.call_soon(self._check, turn + 1, lost_at)
        elif self._stopping:
            self._loop.call_later(_PAUSE, self._check, 0, lost_at)

    def _is_unwinding(self, task: asyncio.Task[Any]) -> bool:
        if has_pending_cancellation(task):
            return True
        errors = [one for top in handled_errors(task) for one in errors_since(self._earlier, top)]
        if errors and self._stopping[task] is None:
            # It may have taken the cancellation's place, as the errors of a `TaskGroup` do.
            self._stopping[task] = errors[0]
        return any(one is self._stopping[task] or not isinstance(one, Exception) for one in errors)

    def _repeat(self, task: asyncio.Task[Any]) -> None:
        # Python 3.11's `wait_for` always swallows the cancellation if its call ends in one turn.
        for child in awaited_tasks(task):
            call = child.get_coro()
            if isinstance(call, CoroutineType) and not call.cr_suspended:
                child.cancel()
        self._cancel(task)
