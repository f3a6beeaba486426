"""Records the commands that a block starts, so that a loss or SIGTERM can end them.

Python has no hook that reports a new child's id. So the first block wraps the standard ways to
start a command. Outside a block, the wrappers only call the originals.
"""

import os
import posix
import sys
from collections.abc import Callable
from contextlib import suppress
from functools import wraps
from types import FrameType, ModuleType
from typing import Any

from ._native import start_shell
from ._work import Work, own_enclosing
from .errors import LockLostError, _unwrap

# Their constructors leave the child's id in `pid`. uvloop uses only the last one.
_CLASSES = {"subprocess": "Popen", "gevent.subprocess": "Popen", "asyncio.subprocess": "Process"}
_wrapped_classes: set[type] = set()


def record_commands() -> None:
    """Installs the wrappers that are missing."""
    import subprocess  # noqa: F401  It is slow to import, but the block itself may import it.

    for module, name in _CLASSES.items():
        kind: Any = getattr(sys.modules.get(module), name, None)
        if isinstance(kind, type) and kind not in _wrapped_classes:
            _wrapped_classes.add(kind)
            # asyncio makes its object after the child has started.
            wrapper = _recording(kind.__init__, may_refuse=name == "Popen")  # type: ignore[misc]
            kind.__init__ = wrapper  # type: ignore[misc]
    for name, (original, wrapper) in _FUNCTIONS.items():
        if getattr(os, name) is original:
            _replace(name, original, wrapper)


def is_starting_command(frame: FrameType | None) -> bool:
    """True where an exception could leave a new child process unrecorded."""
    while frame:
        if frame.f_code.co_name == "start_and_record" and frame.f_globals is globals():
            return True
        frame = frame.f_back
    return False


def _replace(name: str, original: object, wrapper: object) -> None:
    """Also replaces the copies that `from os import …` has made."""
    for module in list(sys.modules.values()):
        if issubclass(type(module), ModuleType) and module is not posix:
            # Any other access would load a lazy module.
            variables = object.__getattribute__(module, "__dict__")
            if variables.get(name) is original:
                variables[name] = wrapper


def _recording(start: Callable[..., Any], may_refuse: bool = True) -> Callable[..., Any]:
    """Wraps a constructor, or a function that returns the child's id."""

    def start_and_record(works: list[Work], arguments: Any, keywords: Any) -> Any:
        is_clean_up = _is_clean_up()
        if may_refuse and not is_clean_up:
            _require_no_loss(works)
        pid = None
        try:
            pid = start(*arguments, **keywords)
        finally:
            child = pid or (getattr(arguments[0], "pid", None) if arguments else None)
            if isinstance(child, int):
                for work in works:
                    is_late = is_clean_up and work.has_lost_commands()
                    (work.clean_ups if is_late else work.commands).add(child)
                    work.lock._on_command()
        if not is_clean_up:
            _require_no_loss(works)
        return pid

    @wraps(start)
    def wrapper(*arguments: Any, **keywords: Any) -> Any:
        if works := own_enclosing():
            return start_and_record(works, arguments, keywords)
        return start(*arguments, **keywords)

    return wrapper


def _is_clean_up() -> bool:
    """True while the running code handles an interruption, a cancellation, an exit or a loss."""
    error, seen = sys.exception(), set()
    while error is not None and id(error) not in seen:
        if isinstance(error, LockLostError) or not isinstance(error, Exception):
            return True
        seen.add(id(error))
        error = error.__context__
    return False


def _require_no_loss(works: list[Work]) -> None:
    for work in works:
        if work.has_lost_commands():
            work.commands.kill()
            _unwrap(work.handle.check())


_start_shell = _recording(start_shell)


@wraps(posix.system)
def _system(command: Any) -> int:
    # C's `system` hides its child's id, and runs no signal handler of Python before it returns.
    if not own_enclosing():
        return posix.system(command)
    sys.audit("os.system", os.fsencode(command))
    pid = _start_shell(os.fsdecode(command))
    try:
        return posix.waitpid(pid, 0)[1]
    except ChildProcessError:
        return -1  # The program ignores SIGCHLD.
    except BaseException:
        # The caller can't wait for the command, which must not outlast an orderly release.
        with suppress(ChildProcessError):
            posix.waitpid(pid, 0)
        raise


_FUNCTIONS: dict[str, tuple[object, Callable[..., Any]]] = {
    "system": (posix.system, _system),
    "posix_spawn": (posix.posix_spawn, _recording(posix.posix_spawn)),
    "posix_spawnp": (posix.posix_spawnp, _recording(posix.posix_spawnp)),
}
# pickle finds a function by its module and name, and `posix` keeps the originals.
for _, _wrapper in _FUNCTIONS.values():
    _wrapper.__module__ = "os"
