"""Cancels the block of a lost lock until it has stopped, and lets its clean-up finish."""

import asyncio
from types import CoroutineType
from typing import Any
from weakref import WeakKeyDictionary

from .._base import errors_since
from .._patience import CHECK_PAUSE, Patience, describe, warn_of_repetition
from ._inspection import (
    awaited_tasks,
    call_under_wait_for,
    frames,
    handled_errors,
    has_escaped_cancellation,
    has_pending_cancellation,
)

# For this many turns of the loop after a cancellation, each turn has a check. A cancellation needs
# a turn for each nested task.
_TURNS = 16
# All locks of a task count together, so that none cuts a clean-up that another has just started.
_repetitions: WeakKeyDictionary[asyncio.Task[Any], int] = WeakKeyDictionary()


class Cancellation:
    """The cancellations of one block. `earlier` is the exception under which the block began."""

    def __init__(self, task: asyncio.Task[Any], earlier: BaseException | None) -> None:
        self._task = task
        self._earlier = earlier
        self._loop = task.get_loop()
        self._requests = 0
        # The tasks that must stop. A child may outlive the block, because `gather` doesn't wait
        # for all.
        self._stopping = {task: Patience()}
        # The calls that tasks awaited through `wait_for` when they got their last repetition.
        self._calls: dict[asyncio.Task[Any], asyncio.Future[Any]] = {}
        self._loss: str | None = None
        self._cancel(task)

    def insist(self, loss: str) -> None:
        """From now on, repeats the cancellation if the work swallows it."""
        if self._loss is None:
            self._loss = loss
            self._check()

    def withdraw(self) -> None:
        """Takes each request back, at the end of the block."""
        self._stopping.pop(self._task, None)
        for _ in range(self._requests):
            self._task.uncancel()

    def _cancel(self, task: asyncio.Task[Any]) -> None:
        self._turns_left = _TURNS
        if task.cancel() and task is self._task:
            self._requests += 1

    def _check(self) -> None:
        tasks = list(self._stopping)
        for task in tasks:
            if task.done() or not (task is self._task or task.cancelling()):
                del self._stopping[task]
                continue
            children = {one for one in awaited_tasks(task) if one.cancelling()}
            for child in children.difference(self._stopping):
                self._stopping[child] = Patience()
                tasks.append(child)
            if children or has_pending_cancellation(task):
                self._stopping[task].pause(self._loop.time())
            else:
                self._repeat_if_due(task)
        if self._stopping and self._turns_left:
            self._turns_left -= 1
            self._loop.call_soon(self._check)
        elif self._stopping:
            self._loop.call_later(CHECK_PAUSE, self._check)

    def _repeat_if_due(self, task: asyncio.Task[Any]) -> None:
        patience = self._stopping[task]
        repetitions = _repetitions.get(task, 0)
        errors = [one for top in handled_errors(task) for one in errors_since(self._earlier, top)]
        if patience.is_over(self._loop.time(), 1 + repetitions, errors):
            _repetitions[task] = repetitions + 1
            self._repeat(task)
            warn_of_repetition(self._loss, patience.back_off(), describe(frames(task)))
        elif not errors and task in self._calls and has_escaped_cancellation(self._calls[task]):
            # The program never saw that repetition. A loop of quick calls would miss most of them.
            self._repeat(task)

    def _repeat(self, task: asyncio.Task[Any]) -> None:
        self._calls.pop(task, None)
        if call := call_under_wait_for(task):
            self._calls[task] = call
        # Python 3.11's `wait_for` always swallows the cancellation if its call ends in one turn.
        if type(call) is asyncio.Future:
            call.cancel()
        for child in awaited_tasks(task):
            coroutine = child.get_coro()
            if isinstance(coroutine, CoroutineType) and not coroutine.cr_suspended:
                child.cancel()
        self._cancel(task)
