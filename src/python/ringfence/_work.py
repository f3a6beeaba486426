"""The work in a lock's block, and the context variable that lists the blocks around running code.

The list decides which locks fence a write, and which blocks own a new command. Tasks and callbacks
inherit it, and may outlive its blocks. Threads and forked children don't inherit it.
"""

import _thread
import os
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from contextvars import Context, ContextVar, Token
from typing import TYPE_CHECKING, Any, TypeVar

from ._native import Commands, Handle

if TYPE_CHECKING:
    from ._base import BaseHold

T = TypeVar("T")

# The innermost block is last.
_enclosing: ContextVar[tuple["Work", ...]] = ContextVar("ringfence", default=())


class Work:
    """One block of a lock, a set of locks or a term."""

    def __init__(self, lock: "BaseHold") -> None:
        self.lock = lock
        self.handle = lock._target()
        self.pid = os.getpid()
        self.thread = _thread.get_native_id()
        # The thread, greenlet or task that runs the block.
        self.runner = lock._caller()
        self.commands = Commands(self.handle)
        # The commands that began after the loss. They may run until the block ends.
        self.clean_ups = Commands(self.handle)
        self.is_terminated = False
        self.has_ended = False
        self._token: Token[tuple[Work, ...]] | None = None

    def begin(self) -> None:
        if (gevent := sys.modules.get("gevent")) is not None:
            gevent.Greenlet.add_spawn_callback(_pass_to_greenlet)  # gevent ignores a repetition.
        outer = [work for work in enclosing() if work.handle.also_fences(self.handle)]
        self._token = _enclosing.set((*outer, self))

    def end(self) -> None:
        self.has_ended = True
        self.leave_context()

    def leave_context(self) -> None:
        """Does nothing in a context that has only inherited this block."""
        if self._token is not None:
            # Blocks in generators may end in any order, so the token's own value may be outdated.
            others = tuple(work for work in _enclosing.get() if work is not self)
            with suppress(ValueError, RuntimeError):  # The token belongs to another context.
                _enclosing.reset(self._token)
                _enclosing.set(others)
                self._token = None

    def has_lost_commands(self) -> bool:
        """True if a loss has ended this block's commands, or is about to."""
        return self.lock._interrupts and self.handle.is_lost()

    def kill_commands(self) -> None:
        self.commands.kill()
        self.clean_ups.kill()


def enclosing() -> tuple[Work, ...]:
    """The blocks around the running code."""
    for work in _enclosing.get():
        if work.has_ended:
            # A generator's block may have begun in this context, and ended in another.
            work.leave_context()
    return _enclosing.get()


def own_enclosing() -> list[Work]:
    """As `enclosing`, without the blocks of a parent process."""
    return [work for work in enclosing() if work.pid == os.getpid()]


def fences() -> list[Handle] | None:
    """The locks that fence a write. The engine skips those that no longer apply."""
    return [work.handle for work in enclosing()] if _enclosing.get() else None


def innermost(kind: type[T]) -> T:
    for work in reversed(own_enclosing()):
        if isinstance(work.lock, kind):
            return work.lock
    raise RuntimeError("this code doesn't run in a lock's block or decorated function")


@contextmanager
def unfenced() -> Iterator[None]:
    """Runs a block as if no lock enclosed it.

    Its writes aren't fenced, and a loss doesn't end its commands. That also holds for the tasks
    that it starts. A lock's own `kv` stays fenced, and a loss still interrupts the block.
    """
    token = _enclosing.set(())
    try:
        yield
    finally:
        _enclosing.reset(token)


def _pass_to_greenlet(greenlet: Any) -> None:
    """gevent starts each greenlet with an empty context, where asyncio copies the caller's."""
    works = enclosing()
    # A pool's thread also runs the jobs of other callers.
    owner = getattr(getattr(greenlet, "_run", None), "__self__", None)
    if works and greenlet.gr_context is None and not isinstance(owner, threading.Thread):
        greenlet.gr_context = Context()
        greenlet.gr_context.run(_enclosing.set, works)
