"""Starts the package's threads with signals blocked.

The kernel delivers a signal to any thread that doesn't block it. So a thread of ours would take the
signals that the program has blocked in its own threads.
"""

import _thread
import signal
import sys
import threading
from collections.abc import Callable, Iterable

GREEN = ("gevent", "eventlet")
# A crash must still reach `faulthandler`.
_FAULTS = {
    signal.SIGBUS,
    signal.SIGFPE,
    signal.SIGILL,
    signal.SIGSEGV,
    signal.SIGSYS,
    signal.SIGTRAP,
}
_BLOCKED = signal.valid_signals() - _FAULTS
# The wrapper in `signal` is Python code, where Ctrl-C could arrive before the mask is restored.
_change_mask: Callable[[int, Iterable[int]], set[int]] = sys.modules["_signal"].pthread_sigmask


def threads_are_greenlets() -> bool:
    return _thread.start_new_thread.__module__.startswith(GREEN)


def blocked_signals() -> set[int]:
    """The mask of the calling thread."""
    return _change_mask(signal.SIG_BLOCK, ())


def with_mask(start: Callable[[], object], blocked: set[int] | None = None) -> None:
    """Calls `start`, whose new thread inherits the mask `blocked`: by default, all signals."""
    usual = blocked_signals()
    try:
        _change_mask(signal.SIG_SETMASK, _BLOCKED if blocked is None else blocked)
        start()
    finally:
        _change_mask(signal.SIG_SETMASK, usual)


def start_thread(thread: threading.Thread, blocked: set[int] | None = None) -> None:
    if threads_are_greenlets():
        # It has no mask of its own, and other greenlets run during its start.
        thread.start()
    else:
        with_mask(thread.start, blocked)
