"""Holds a lock or session in a thread, and interrupts its block when it is lost."""

import _thread
import os
import sys
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Any

from ._base import BaseHold, errors_since, is_cancellation
from ._blocking_calls import borrow_signal, end_blocking_call, return_signal
from ._engine import process, uses_greenlets, wait
from ._interruption import is_safe, on_ignored, on_raised, without_collector
from ._native import Block, Interrupted
from ._patience import CHECK_PAUSE, Patience, describe, warn_of_repetition
from ._termination import Terminated
from ._threads import blocked_signals, with_mask
from ._work import Work
from .errors import LockLostError, SessionLostError

# Seconds between two attempts to find a thread at a safe place.
_RETRY_PAUSE = 0.001
# Seconds between two signals for a thread that has yet to receive its interruption.
_SIGNAL_PAUSE = 0.01
# Seconds for which a loss keeps commands frozen while it can't interrupt their thread.
_FREEZE_TIME = 0.1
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


def _count_interruption() -> None:
    for hold, owner in _blocks.copy().items():
        if owner == threading.get_ident() and hold._loss:
            hold._interruptions += 1


on_raised(Interrupted, _count_interruption)


@without_collector()
def _place(thread: int) -> str:
    frames = []
    frame = sys._current_frames().get(thread)
    while frame:
        frames.append(frame)
        frame = frame.f_back
    return describe(reversed(frames))


class Hold(BaseHold, Block):
    """`Block` implements the `with` statement, and calls `_enter`, `_exit` and `_leave`."""

    _outer: Sequence["Hold"] = ()
    # `on_lost` gets the signal mask of the lock's taker, because child processes inherit it.
    _takers_mask: set[int] | None = None
    # How many have arrived in the block since its loss, also from other locks.
    _interruptions = 0
    # Under gevent, the greenlet that is in the block.
    _greenlet: Any = None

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
        if not self._interruptions:
            # A hand-over's interruption may still wait for a blocking call, which a loss must end.
            self._rearm()
        attempt: Callable[[], bool] = self._try_interrupt
        if (work := self._work) and work.has_lost_commands():
            # Their thread must not take their death for the end of their job, and go on.
            work.commands.freeze()
            attempt = partial(self._interrupt_and_kill, work, time.monotonic() + _FREEZE_TIME)
        if not attempt():
            process().retry(attempt)
        self._start_insisting()

    def _interrupt_and_kill(self, work: Work, deadline: float) -> bool:
        is_interrupted = self._try_interrupt()
        if is_interrupted or time.monotonic() > deadline:
            work.commands.kill()
        return is_interrupted

    def _start_insisting(self) -> None:
        if self in _blocks and self._pid == os.getpid() and not self._is_handing_over():
            with suppress(RuntimeError):  # No thread is left, or Python is shutting down.
                with_mask(partial(_thread.start_new_thread, self._insist, ()))

    def _insist(self) -> None:
        """Interrupts the block again if it has swallowed that, as a bare `except` does."""
        patience = Patience()
        while (thread := _blocks.get(self)) and self._thread in threading.enumerate():
            is_due = partial(self._is_overdue, thread, patience)
            if not is_due():
                time.sleep(CHECK_PAUSE)
                continue
            place = _place(thread)
            self._rearm()
            if self._try_interrupt(is_due):
                warn = partial(warn_of_repetition, self._loss, patience.back_off(), place)
                process().run_aside(warn, None)
            time.sleep(_RETRY_PAUSE)

    @without_collector()
    def _is_overdue(self, thread: int, patience: Patience) -> bool:
        handled: Any = sys._current_exceptions().get(thread)
        error = handled[1] if isinstance(handled, tuple) else handled  # Python 3.11 has tuples.
        errors = errors_since(self._earlier_error, error)
        return patience.is_over(time.monotonic(), self._interruptions, errors)

    def _interrupt_when_safe(self) -> None:
        while not self._try_interrupt():
            time.sleep(_RETRY_PAUSE)

    @without_collector()
    def _try_interrupt(self, is_due: Callable[[], bool] = lambda: True) -> bool:
        """Returns False if that isn't safe at the thread's present place, or is no longer due."""
        on_ignored(Interrupted, _repeat_interruptions)
        thread = self._doom()
        if thread is None or (frame := sys._current_frames().get(thread)) is None:
            return True
        code, offset, line = frame.f_code, frame.f_lasti, frame.f_lineno
        if self._is_handing_over() and thread in self._warned:
            return True
        if not is_safe(frame, offset, line) or not is_due():
            return False
        arrived = self._interruptions
        if not self._interrupt_at(sys._current_frames, code, offset):
            return False
        process().wake(thread)
        # During a hand-over the lock is still held, so the thread's call may finish.
        if not self._is_handing_over() and end_blocking_call(thread):
            with suppress(RuntimeError):  # No thread is left, or Python is shutting down.
                with_mask(partial(_thread.start_new_thread, self._signal_again, (thread, arrived)))
        return True

    def _signal_again(self, thread: int, arrived: int) -> None:
        """A signal that comes just before a system call doesn't end that call."""
        while True:
            time.sleep(_SIGNAL_PAUSE)
            is_pending = self in _blocks and self._interruptions == arrived
            if not (is_pending and end_blocking_call(thread)):
                return

    def _enter(self) -> int | None:
        """Returns the thread to interrupt."""
        if self._grant is None:
            self._take()
        self._begin_block()
        if self._work and self._work.is_terminated:
            raise Terminated
        thread = threading.get_ident()
        self._outer = [
            hold for hold, owner in _blocks.copy().items() if owner == thread and not hold._loss
        ]
        if uses_greenlets():
            self._greenlet = sys.modules["greenlet"].getcurrent()
        if not self._interrupts or _shares_thread():
            return None
        borrow_signal()
        _blocks[self] = thread
        if self._loss:
            self._start_insisting()
        return thread

    def _stop_from_outside(self) -> bool:
        gevent = sys.modules.get("gevent")
        if gevent is None or self._greenlet in (None, gevent.getcurrent()):
            return False
        gevent.get_hub().loop.run_callback_threadsafe(self._greenlet.throw, Terminated)
        return True

    def _leave(self, error: BaseException | None) -> None:
        # A block in a coroutine can't tell whose cancellation it has met.
        self._was_cancelled = is_cancellation(error) and _shares_thread()
        self._end_block(error)
        self._greenlet = None
        _blocks.pop(self, None)
        if threading.get_ident() not in _blocks.copy().values():
            return_signal()

    def _exit(self, error: BaseException | None) -> bool:
        self._leave(error)
        if self._pid != os.getpid():
            return False
        loss = None
        try:
            self._release()
        except (LockLostError, SessionLostError) as failure:
            loss = failure
        self._after_release(loss)
        if loss is None and not self._absorb(error):
            return False
        self._resume_exit(error)
        outer_is_lost = any(hold._loss and hold in _blocks for hold in self._outer)
        if outer_is_lost and isinstance(error, Interrupted | Exception | None):
            # A thread has one pending exception at most, so two losses may have shared it.
            raise Interrupted
        return loss is None or self._conclude(loss, error, isinstance(error, Interrupted))
