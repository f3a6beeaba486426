"""Handles SIGTERM while a block runs, unless the program handles or ignores that signal itself.

The blocks' commands end first. The main thread's blocks then unwind, as at Ctrl-C, and other
threads lose their locks. At last the process ends by the signal, as it would have without a block.

Only the main thread can install a handler of Python. So while only other threads are in blocks, a
native handler wakes a thread of this module.
"""

import _thread
import atexit
import math
import os
import signal
import sys
import time
from contextlib import suppress
from functools import partial
from types import FrameType
from typing import NoReturn

from ._blocking_calls import DEFAULT_ACTION, set_handler
from ._commands import is_starting_command
from ._engine import release_all
from ._native import Sigterm, signal_action, terminate_commands
from ._threads import threads_are_greenlets, with_mask
from ._work import Work

# Seconds that commands get between TERM and KILL. Docker kills the whole container after 10.
_COMMAND_GRACE = 5.0
# Seconds in which another SIGTERM is only a copy, such as the one that `timeout` sends its group.
_COPY_TIME = 1.0
# Seconds for which the signal waits while a command is starting.
_START_PAUSE = 0.01


class Terminated(KeyboardInterrupt):
    """Unwinds a block at SIGTERM."""


class _Termination:
    """The state of one process."""

    def __init__(self) -> None:
        self.pid = os.getpid()
        self.has_begun = False
        self._mutex = _thread.RLock()
        self._running: set[Work] = set()
        # The main thread, while its blocks have the signal.
        self._main: int | None = None
        # The action through which Python calls its handlers.
        self._pythons_action: int | None = None
        self._pipe: int | None = None
        self._copies_end = math.inf

    def add(self, work: Work) -> None:
        with self._mutex:
            self._running.add(work)
            work.is_terminated = self.has_begun
            if not Sigterm.is_free():
                return
            try:
                set_handler(signal.SIGTERM, _unwind)
            except ValueError:  # This isn't the main thread.
                self._serve_other_threads()
            else:
                self._main = work.thread
                self._pythons_action = signal_action(signal.SIGTERM)
                Sigterm.pass_to_python()

    def remove(self, work: Work) -> None:
        with self._mutex:
            self._running.discard(work)
            if self._main == _thread.get_native_id() and not self._in_main_thread():
                if self.has_begun:
                    _flush()
                    self.end_process()
                self.return_handler()
            self._serve_other_threads()

    def return_handler(self) -> None:
        """Keeps a handler that the program has installed meanwhile."""
        self._main = None
        # With the default in place first, no signal can arrive for a handler that is gone.
        Sigterm.give_back()
        is_intact = signal_action(signal.SIGTERM) in (DEFAULT_ACTION, self._pythons_action)
        if is_intact and signal.getsignal(signal.SIGTERM) is _unwind:
            set_handler(signal.SIGTERM, DEFAULT_ACTION)

    def unwind(self, frame: FrameType | None) -> None:
        if self.has_begun and time.monotonic() < self._copies_end:
            return
        if is_starting_command(frame):
            with_mask(partial(_thread.start_new_thread, _signal_again, ()))
            return
        works = self._in_main_thread()
        if self.has_begun or not works:
            self.end_process()
        self.has_begun = True
        for work in works:
            work.is_terminated = True
        end_commands(works)
        self._copies_end = time.monotonic() + _COPY_TIME
        by_runner = {work.runner: work for work in works}
        are_stopped = [work.lock._stop_from_outside() for work in by_runner.values()]
        if not all(are_stopped):
            raise Terminated

    def end_process(self) -> NoReturn:
        self.has_begun = True
        self._copies_end = math.inf
        try:
            end_commands(list(self._running), gives_up_locks=True)
            release_all()
            for work in list(self._running):
                work.kill_commands()
        finally:
            Sigterm.end_process()

    def _in_main_thread(self) -> list[Work]:
        return [work for work in self._running.copy() if work.thread == self._main]

    def _serve_other_threads(self) -> None:
        if self._main is not None:
            return
        if not self._running:
            Sigterm.give_back()
        elif Sigterm.is_free() and not threads_are_greenlets():
            with suppress(RuntimeError, OSError):  # No thread or descriptor is left.
                if self._pipe is None:
                    reader, writer = os.pipe()
                    with_mask(partial(_thread.start_new_thread, self._await_signal, (reader,)))
                    self._pipe = writer
                Sigterm.pass_to_pipe(self._pipe)

    def _await_signal(self, reader: int) -> None:
        if os.read(reader, 1):
            self.end_process()


_state = _Termination()


def termination() -> _Termination:
    global _state
    if _state.pid != os.getpid():  # Some servers fork without running Python's hooks.
        _state = _Termination()
    return _state


def end_commands(works: list[Work], gives_up_locks: bool = False) -> None:
    commands = [one for work in works for one in (work.commands, work.clean_ups)]
    terminate_commands(commands, _COMMAND_GRACE, gives_up_locks)


def _unwind(number: int, frame: FrameType | None) -> None:
    termination().unwind(frame)


def _signal_again() -> None:
    time.sleep(_START_PAUSE)
    os.kill(os.getpid(), signal.SIGTERM)


def _flush() -> None:
    for stream in (sys.stdout, sys.stderr):
        with suppress(Exception):
            stream.flush()


def _reset_in_child() -> None:
    _state.return_handler()
    termination()


os.register_at_fork(after_in_child=_reset_in_child)


@atexit.register
def _end_after_unwinding() -> None:
    """The exception may leave the program before all blocks have ended, as in an event loop."""
    if termination().has_begun:
        _flush()
        termination().end_process()
