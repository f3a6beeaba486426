"""Ends the command that an interrupted thread runs with `subprocess.run` or `subprocess.call`.

After an exception, those functions kill only their own child, which may be a shell whose programs
would work on. And outside the main thread, the exception arrives only after the command's end.
"""

import os
import signal
from collections.abc import Callable, Iterable
from contextlib import suppress
from types import FrameType

_MODULES = ("subprocess", "gevent.subprocess")
_RUNNERS = ("run", "call")


def is_starting_command(frame: FrameType) -> bool:
    """True where an exception would leave a new child process without an owner."""
    if _is_in(frame, _RUNNERS):
        return True
    return any(_is_in(one, ("Popen.__init__", "Popen.__enter__")) for one in _stack(frame))


def interrupt_with_command(frame: FrameType, interrupt: Callable[[], bool]) -> bool:
    """Calls `interrupt`, and kills the command's processes if that succeeds.

    They are stopped meanwhile. So they start no others, and the thread can't take their death for
    the command's end.
    """
    stopped = _stop_with_descendants(_commands(frame))
    is_sent = False
    try:
        is_sent = interrupt()
    finally:
        _send(signal.SIGKILL if is_sent else signal.SIGCONT, reversed(stopped))
    return is_sent


def kill_command(frame: FrameType | None) -> None:
    """Ends the command of a greenlet, which gets no interruption."""
    _send(signal.SIGKILL, reversed(_stop_with_descendants(_commands(frame))))


def _stack(frame: FrameType | None) -> Iterable[FrameType]:
    while frame:
        yield frame
        frame = frame.f_back


def _is_in(frame: FrameType, functions: tuple[str, ...]) -> bool:
    return frame.f_code.co_qualname in functions and frame.f_globals.get("__name__") in _MODULES


def _commands(frame: FrameType | None) -> list[int]:
    return [
        value.pid
        for runner in _stack(frame)
        if _is_in(runner, _RUNNERS)
        for value in list(runner.f_locals.values())
        if isinstance(value, runner.f_globals["Popen"]) and value.returncode is None
    ]


def _stop_with_descendants(found: list[int]) -> list[int]:
    """Returns the processes, each after its parent."""
    stopped: list[int] = []
    while found:
        _send(signal.SIGSTOP, found)
        stopped += found
        parents = _parents()
        found = [one for one in parents if parents[one] in stopped and one not in stopped]
    return stopped


def _parents() -> dict[int, int]:
    """Returns each process's parent, or nothing on a system without Linux's /proc."""
    parents = {}
    with suppress(OSError):
        for name in filter(str.isdecimal, os.listdir("/proc")):
            with suppress(OSError, IndexError), open(f"/proc/{name}/stat", "rb", 0) as stat:
                parents[int(name)] = int(stat.read(1024).rpartition(b")")[2].split()[1])
    return parents


def _send(number: int, processes: Iterable[int]) -> None:
    for process in processes:
        with suppress(OSError):  # It has ended, or belongs to another user.
            os.kill(process, number)
