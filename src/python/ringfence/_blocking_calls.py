"""Ends a blocking call of the main thread, as Ctrl-C does.

A thread receives an interruption only when it runs Python code. A signal makes the system call
return, and Python then runs the signal's handler, where the interruption arrives. Python runs
handlers only in the main thread, and only that thread can install one.

The package borrows a signal that the program doesn't use, and only while a block runs.
"""

import signal
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import NamedTuple

from ._native import signal_action
from ._threads import blocked_signals

# A process ignores these by default, so one that arrives after the block does no harm.
_CANDIDATES = (signal.SIGURG, signal.SIGWINCH)
# gevent and mod_wsgi replace the wrapper in `signal`.
set_handler: Callable[[int, object], object] = sys.modules["_signal"].signal
DEFAULT_ACTION: int = sys.modules["_signal"].SIG_DFL


class _Loan(NamedTuple):
    number: int
    thread: int
    # Python doesn't know of a handler that C code has installed since, but the system does.
    action: int

    def is_intact(self) -> bool:
        is_ours = signal.getsignal(self.number) is _do_nothing
        return is_ours and signal_action(self.number) == self.action


_loan: _Loan | None = None


def _do_nothing(number: int, frame: object) -> None:
    pass


def borrow_signal() -> None:
    """Does nothing outside the main thread, or if the program uses all candidates."""
    global _loan
    if _loan and _loan.is_intact():
        return
    for number in _CANDIDATES:
        if signal_action(number) == DEFAULT_ACTION and number not in blocked_signals():
            with suppress(ValueError):  # This isn't the main thread.
                set_handler(number, _do_nothing)
                _loan = _Loan(number, threading.get_ident(), signal_action(number))
            return


def return_signal() -> None:
    """Keeps a handler that the program has installed meanwhile."""
    global _loan
    if _loan and _loan.thread == threading.get_ident():
        if _loan.is_intact():
            set_handler(_loan.number, DEFAULT_ACTION)
        _loan = None


def end_blocking_call(thread: int) -> bool:
    """Returns False if no signal can do that for this thread."""
    loan = _loan
    if loan is None or loan.thread != thread or not loan.is_intact():
        return False
    signal.pthread_kill(thread, loan.number)
    return True
