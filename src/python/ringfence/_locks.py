"""Locks, sets of locks and terms, for threads."""

from collections.abc import Callable
from contextlib import AbstractContextManager
from functools import wraps
from types import CoroutineType
from typing import Any, Self, cast

from ._base import BaseClaims, BaseLock, BaseLocks, BaseTerm, P, T, allowing_hand_over
from ._engine import wait
from ._fenced import fence_within, fenced
from ._hold import Hold
from ._kv import Kv
from ._types import Data, Database, Seconds
from ._work import innermost
from .errors import LockLostError


class _Claims(BaseClaims, Hold):
    @property
    def kv(self) -> Kv:
        """Keys whose writes take effect once, and only while this lock is held."""
        self._check_owned()
        return Kv(self._target)

    def acquire(self) -> Self:
        """Takes the lock without a block. A loss then interrupts nothing."""
        self._take()
        return self

    def release(self) -> None:
        """Releases the lock. Raises `LockLostError` if it was lost before."""
        with allowing_hand_over():
            self._release()

    def sleep(self, duration: Seconds | None = None) -> None:
        """Sleeps, by default without end. Raises `LockLostError` as soon as the lock is gone."""
        try:
            wait("sleep", on=self._target(), duration=duration)
        except LockLostError:
            self._state()
            raise

    def fence(self, execute: object, database: Database) -> None:
        """Makes sure that the caller's open transaction can't commit after one of a later holder.

        `execute` is the transaction's connection, session or cursor, or a function that runs one
        statement there. Call this first in the transaction, and let its errors roll that back.
        """
        fence_within(self, execute, database)

    def fenced(self, connection: T, database: Database) -> AbstractContextManager[T]:
        """Runs a block in a transaction that can't commit after one of a later holder.

        It begins the transaction, checks the token, and commits after the block. A refusal raises
        `LockLostError`. The database needs the output of `ringfence fence sql`. The block gets a
        stand-in for the connection, which refuses statements once the transaction has ended.
        """
        return fenced(self, connection, database)

    def __call__(self, function: Callable[P, T]) -> Callable[P, T]:
        """Decorates a function: each call takes a lock, which `current_lock` returns."""
        from ._decorator import LockPerCall  # Its `inspect` is slow to import.

        if isinstance(function, staticmethod | classmethod):
            method: Any = function
            return type(method)(self(method.__func__))  # type: ignore[no-any-return]
        lock_for = LockPerCall(self, function, is_async=False)

        @wraps(function)
        def locked(*arguments: P.args, **keywords: P.kwargs) -> T:
            with lock_for(*arguments, **keywords):
                result = function(*arguments, **keywords)
            if isinstance(result, CoroutineType):
                # Another decorator has hidden that the function is asynchronous.
                result.close()
                raise TypeError("this function needs a lock of ringfence.aio.Client")
            return result

        return locked


class Lock(BaseLock, _Claims):
    """One acquisition of a lock. A block that loses it ends with `LockLostError`."""


class Locks(BaseLocks, _Claims):
    """Several locks that were taken at once. Losing one of them counts as losing all."""


class Term(BaseTerm, Lock):
    """One period of leadership. A loss ends its block quietly."""

    def proclaim(self, value: Data) -> None:
        """Changes the value that observers see."""
        wait("proclaim", on=self._target(), value=value)


def current_lock() -> Lock | Locks:
    """Returns the lock of the innermost block or decorated function around the caller.

    Raises `RuntimeError` if there is none.
    """
    return cast(Lock | Locks, innermost(_Claims))
