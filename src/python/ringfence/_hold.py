"""Holds a lock or session in a thread, and interrupts its block when it is lost."""

import _thread
import os
import sys
import threading
import time
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import Any

from ._base import BaseHold, errors_since
from ._engine import process, uses_greenlets, wait
from ._interruption import is_safe, on_ignored, without_collector
from ._native import Block, Interrupted
from ._threads import blocked_signals, with_mask
from .errors import LockLostError, SessionLostError

# Seconds between two checks of a block that still runs after its loss.
_INSIST_PAUSE = 0.05
# The blocks that can be interrupted now, each with its thread.
_blocks: dict["Hold", int] = {}


def _shares_thread() -> bool:
    """True if an interruption could hit another greenlet or task."""
    asyncio = sys.modules.get("asyncio")
    return uses_greenlets() or getattr(asyncio, "_get_running_loop", lambda: None)() is not None


def _repeat_interruptions() -> None:
    """Interrupts this thread's lost blocks again."""
    for hold, owner in _blocks.copy().items():
        if owner == threading.get_ident() and hold._rearm():
            # A destructor may run under any mutex, also one that `threading` needs.
            with_mask(partial(_thread.start_new_thread, hold._interrupt_when_safe, ()))


class Hold(BaseHold, Block):
    """`Block` implements the `with` statement, and calls `_enter`, `_exit` and `_leave`."""

    _outer: Sequence["Hold"] = ()
    # `on_lost` gets the signal mask of the lock's taker, because child processes inherit it.
    _takers_mask: set[int] | None = None
    _is_repeating = False

    def _take(self) -> bool:
        taker = threading.current_thread()
        request = self._request(taker)
        if self._on_lost:
            self._takers_mask = blocked_signals()
        try:
            self._grant = wait(self._operation, **request)
            if self._grant is None:
                return False
            self._adopt(taker)
            process().monitor("stopping", {"on": self._target()}, self._stopping)
        except BaseException:
            self._end()
            raise
        return True

    def _release(self) -> None:
        self._end()
        wait("released", on=self._target())

    def _caller(self) -> object:
        return threading.get_ident()

    def _stopping(self, outcome: list[Any]) -> None:
        self._ended(outcome)
        if self._is_handing_over():
            process().monitor("ended", {"on": self._target()}, self._ended)
        if self._loss and not self._idle_at_exit:
            process().run_aside(self._report_loss, self._takers_mask)

    def _ended(self, outcome: list[Any]) -> None:
        if not self._record_end(outcome):
            return
        if not self._try_interrupt():
            process().retry(self._try_interrupt)
        if self in _blocks and self._pid == os.getpid() and not self._is_handing_over():
            with suppress(RuntimeError):  # No thread is left, or Python is shutting down.
                with_mask(partial(_thread.start_new_thread, self._insist, ()))

    def _insist(self) -> None:
        """Interrupts the block again whenever it has swallowed that, as a bare `except` does."""
        while True:
            time.sleep(_INSIST_PAUSE)
            if (thread := _blocks.get(self)) is None or self._thread not in threading.enumerate():
                return
            if not self._is_unwinding(thread) and self._rearm():
                self._is_repeating = True
            if self._is_repeating:
                self._interrupt_when_safe()

    @without_collector()
    def _is_unwinding(self, thread: int) -> bool:
        handled: Any = sys._current_exceptions().get(thread)
        error = handled[1] if isinstance(handled, tuple) else handled  # Python 3.11 has tuples.
        return bool(errors_since(self._earlier_error, error))

    def _interrupt_when_safe(self) -> None:
        while not self._try_interrupt():
            time.sleep(0.001)

    @without_collector()
    def _try_interrupt(self) -> bool:
        """Returns False if the block's thread is at a place where that isn't safe."""
        on_ignored(Interrupted, _repeat_interruptions)
        thread = self._doom()
        if thread is None or (frame := sys._current_frames().get(thread)) is None:
            return True
        code, offset, line = frame.f_code, frame.f_lasti, frame.f_lineno
        if self._is_handing_over() and thread in self._warned:
            return True
        if self._is_repeating and self._is_unwinding(thread):
            return True
        if not is_safe(frame, offset, line):
            return False
        if sent := self._interrupt_at(sys._current_frames, code, offset):
            process().wake(thread)
        return sent

    def _enter(self) -> int | None:
        """Returns the thread to interrupt."""
        if self._grant is None:
            self._take()
        self._begin_block()
        thread = threading.get_ident()
        self._outer = [
            hold for hold, owner in _blocks.copy().items() if owner == thread and not hold._loss
        ]
        if not self._interrupts or _shares_thread():
            return None
        _blocks[self] = thread
        return thread

    def _leave(self) -> None:
        self._end()
        _blocks.pop(self, None)

    def _exit(self, error: BaseException | None) -> bool:
        self._leave()
        if self._pid != os.getpid():
            return False
        loss = None
        try:
            self._release()
        except (LockLostError, SessionLostError) as failure:
            loss = failure
        if loss is None and not self._absorb(error):
            return False
        self._resume_exit(error)
        outer_is_lost = any(hold._loss and hold in _blocks for hold in self._outer)
        if outer_is_lost and isinstance(error, Interrupted | Exception | None):
            # A thread has one pending exception at most, so two losses may have shared it.
            raise Interrupted
        return loss is None or self._conclude(loss, error, isinstance(error, Interrupted))
