"""Locks, sets of locks and terms, for threads."""

from collections.abc import Callable
from contextlib import AbstractContextManager
from functools import wraps
from types import CoroutineType
from typing import Self

from ._base import BaseClaims, BaseLock, BaseLocks, BaseTerm, P, T, check_decorated
from ._engine import wait
from ._fenced import fenced
from ._hold import Hold
from ._kv import Kv
from ._types import Data, Database, Seconds


class _Claims(BaseClaims, Hold):
    @property
    def kv(self) -> Kv:
        """Keys whose writes take effect once, and only while this lock is held."""
        self.check()
        return Kv(self._target)

    def acquire(self) -> Self:
        """Takes the lock without a block. A loss then interrupts nothing."""
        self._take()
        return self

    def release(self) -> None:
        """Releases the lock. Raises `LockLostError` if it was lost before."""
        self._release()

    def sleep(self, duration: Seconds | None = None) -> None:
        """Sleeps, by default without end. Raises `LockLostError` as soon as the lock is gone."""
        wait("sleep", on=self._target(), duration=duration)

    def fenced(self, connection: T, database: Database) -> AbstractContextManager[T]:
        """Runs a block in a transaction that can't commit after one of a later holder.

        It begins the transaction, checks the token, and commits after the block. A refusal raises
        `LockLostError`. The database needs the output of `ringfence fence sql`.
        """
        return fenced(self, connection, database)

    def __call__(self, function: Callable[P, T]) -> Callable[P, T]:
        """Decorates a function: each call takes a lock with these arguments."""
        check_decorated(function, is_async=False)

        @wraps(function)
        def locked(*arguments: P.args, **keywords: P.kwargs) -> T:
            with self._fresh():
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
