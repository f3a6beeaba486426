"""Decides where a thread may be interrupted.

The standard library isn't written for exceptions that arrive between any two instructions. One
that lands in `Queue.put` or in `logging` can leave a mutex locked for ever. So an interruption
waits until the thread is somewhere else.
"""

import gc
import linecache
import signal
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import lru_cache
from types import CodeType, FrameType

from ._commands import is_starting_command
from ._engine import process

# All of their code takes locks, runs under locks, or wakes other threads.
_FRAGILE_MODULES = (
    "_frozen_importlib",
    "_weakrefset",
    "concurrent.futures",
    "contextlib",
    "importlib._bootstrap",
    "multiprocessing.queues",
    "multiprocessing.synchronize",
    "queue",
    "threading",
    "weakref",
)
# The calls in which such code blocks, by the function that makes them. Each is guarded against
# Ctrl-C. A thread may spend nearly all its time in one, so it must be interrupted there.
_GUARDED_WAITS = {
    "Condition.wait": "waiter.acquire(",
    "Popen._wait": "time.sleep(",
    "StreamHandler.flush": "stream.flush(",
    "Thread._wait_for_tstate_lock": "lock.acquire(",
    "Thread.join": "handle.join(",
}
_CRITICAL_MODULES = (__name__, "ringfence._fenced", "ringfence._termination", "ringfence._work")
_SIGNALS = signal.valid_signals()


@contextmanager
def without_collector() -> Iterator[None]:
    """Python 3.11 can deadlock if it collects garbage while it lists the threads' frames."""
    with process().pausing:
        pauses = sys.version_info < (3, 12) and gc.isenabled()
        if pauses:
            gc.disable()
        try:
            yield
        finally:
            if pauses:
                gc.enable()


def on_ignored(kind: type[BaseException], react: Callable[[], None]) -> None:
    """Calls `react` in the thread in which Python ignores such an exception.

    A destructor can begin after an exception was sent and before it is raised.
    """
    previous = sys.unraisablehook

    def hook(ignored: "sys.UnraisableHookArgs") -> None:
        if ignored.exc_type is kind:
            react()
        else:
            previous(ignored)

    if getattr(previous, "__code__", None) is not hook.__code__:
        sys.unraisablehook = hook


def on_raised(kind: type[BaseException], react: Callable[[], None]) -> None:
    """Calls `react` in the thread in which such an exception arrives.

    A blocking call can delay it for any time. Python creates the instance only at its arrival.
    """

    def initialize(self: BaseException, *args: object) -> None:
        react()

    kind.__init__ = initialize  # type: ignore[method-assign]


def is_safe(frame: FrameType, offset: int, line: int) -> bool:
    """True if an exception may be raised at this instruction of a thread's innermost frame."""
    code, module = frame.f_code, str(frame.f_globals.get("__name__"))
    # An exception in a signal handler could prevent an exit.
    if any(code is _handler_code(number) for number in _SIGNALS):
        return False
    if _is_in_critical_section(frame) or is_starting_command(frame):
        return False
    if not _is_in_library(frame):
        return True
    # A queue's method that the program has just called has done nothing yet.
    if module == "queue" and offset == 0 and frame.f_back and not _is_in_library(frame.f_back):
        return True
    return _is_safe_in_library(module, code, line)


def _is_in_critical_section(frame: FrameType | None) -> bool:
    """True where an exception is ignored, or leaves a transaction or other state half changed."""
    while frame:
        module = frame.f_globals.get("__name__")
        if frame.f_code.co_name == "__del__" or module in _CRITICAL_MODULES:
            return True
        is_restart = frame.f_code.co_name in ("outage", "kill_leader")
        if module == "ringfence.testing" and is_restart:
            return True
        frame = frame.f_back
    return False


def _is_in_library(frame: FrameType) -> bool:
    return str(frame.f_globals.get("__name__")).partition(".")[0] in sys.stdlib_module_names


def _handler_code(number: int) -> object:
    return getattr(signal.getsignal(number), "__code__", None)


@lru_cache(maxsize=1024)
def _is_safe_in_library(module: str, code: CodeType, line: int) -> bool:
    wait = _GUARDED_WAITS.get(code.co_qualname)
    if wait and wait in linecache.getline(code.co_filename, line):
        return True
    takes_locks = any("acquire" in name or "release" in name for name in code.co_names)
    return not takes_locks and not module.startswith(_FRAGILE_MODULES)
