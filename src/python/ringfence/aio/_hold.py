"""Holds a lock or session in a task, and cancels its block when it is lost."""

import asyncio
import os
from collections.abc import Awaitable
from contextlib import ExitStack
from typing import Any, Self

from .._base import BaseHold
from .._engine import process
from .._work import unfenced
from ..errors import LockLostError, SessionLostError
from ._cancellation import Cancellation
from ._loop import inbox, wait
from ._task_groups import correct_cancelling

# The event loop keeps only weak references to tasks.
_callbacks: set[asyncio.Future[object]] = set()


class Hold(BaseHold):
    """Cancels and uncancels its task as `asyncio.timeout` does."""

    _entered = False
    _task: asyncio.Task[Any] | None = None
    _cancellation: Cancellation | None = None
    _cancellations_before = 0
    _has_commands = False

    async def _take(self) -> bool:
        taker = asyncio.current_task()
        self._grant = await wait(self._operation, **self._request(taker))
        if self._grant is None:
            return False
        try:
            self._adopt(taker)
            inbox().start("stopping", {"on": self._target()}, self._stopping)
        except BaseException:
            self._end()
            raise
        return True

    async def _release(self) -> None:
        self._end()
        await wait("released", on=self._target())

    def _caller(self) -> object:
        try:
            return asyncio.current_task()
        except RuntimeError:
            return None

    def _stopping(self, outcome: list[Any]) -> None:
        if self._record_end(outcome):
            # On its own, a callback that fails can't keep other calls from being delivered.
            asyncio.get_running_loop().call_soon(self._run_callback)
            self._cancel()
        if self._is_handing_over():
            inbox().start("ended", {"on": self._target()}, self._ended)

    def _ended(self, outcome: list[Any]) -> None:
        if self._record_end(outcome):
            self._cancel()

    def _run_callback(self) -> None:
        if isinstance(result := self._report_loss(), Awaitable):
            with unfenced():
                task = asyncio.ensure_future(result)
            _callbacks.add(task)
            task.add_done_callback(_callbacks.discard)

    def _cancel(self) -> None:
        if self._task is None or not self._interrupts:
            return
        if self._is_handing_over() and self._task in self._warned:
            return
        if self._cancellation is None:
            self._cancellation = Cancellation(self._task, self._earlier_error)
        if not self._is_handing_over():
            self._cancellation.insist(str(self._loss))

    def _on_command(self) -> None:
        # The event loop can't end a command that blocks it, as one of `subprocess.run` does.
        if not self._has_commands:
            self._has_commands = True
            process().monitor("ended", {"on": self._target()}, self._kill_commands)

    def _kill_commands(self, outcome: list[Any]) -> None:
        if (work := self._work) and work.has_lost_commands():
            work.commands.kill()

    def _stop_from_outside(self) -> bool:
        if self._task is None or self._task is self._caller():
            return False
        loop = self._task.get_loop()
        if loop.is_running():
            loop.call_soon_threadsafe(self._task.cancel)
        return loop.is_running()

    def _check_not_cancelled(self) -> None:
        """Raises a cancellation that the block has swallowed."""
        if self._task and self._task.cancelling() > self._cancellations_before:
            raise asyncio.CancelledError

    def _note_cancellation(self, task: asyncio.Task[Any] | None) -> None:
        self._was_cancelled = task is not None and task.cancelling() > self._cancellations_before

    async def __aenter__(self) -> Self:
        if self._entered:
            raise RuntimeError("a lock serves one `with` block; call lock() again for another")
        self._entered = True
        if self._grant is None:
            await self._take()
        self._begin_block()
        if task := asyncio.current_task():
            self._block = ExitStack()
            correct_cancelling(task, self._block)
            self._task, self._cancellations_before = task, task.cancelling()
            if self._loss:
                task.get_loop().call_soon(self._cancel)
            if self._work and self._work.is_terminated:
                task.cancel()
        return self

    async def __aexit__(
        self, kind: object, error: BaseException | None, traceback: object
    ) -> bool | None:
        task, self._task = self._task, None
        if task:
            self._block.close()
        if self._pid != os.getpid():
            self._end_block(error)
            return False
        ours = False
        if task and self._cancellation:
            self._cancellation.withdraw()
            if task.cancelling() <= self._cancellations_before:
                ours = isinstance(error, asyncio.CancelledError)
        self._note_cancellation(task)
        self._end_block(error)
        loss = None
        try:
            await self._release()
        except (LockLostError, SessionLostError) as failure:
            loss = failure
        self._after_release(loss)
        self._note_cancellation(task)
        if loss is None and not self._absorb(error):
            return False
        self._resume_exit(error, ours)
        has_swallowed = error is None and self._cancellation is not None
        if self._was_cancelled and (isinstance(error, Exception) or has_swallowed):
            # An error has replaced the program's own cancellation, as in a `finally`, or the block
            # has swallowed it together with ours.
            raise asyncio.CancelledError from error
        return loss is None or self._conclude(loss, error, ours)
