"""Stand-ins for a fenced connection, and for the cursors and queries that come from it.

Threads and tasks can outlive the block that started them. Their statements would then run outside
the transaction, so the stand-ins refuse them.
"""

import re
import sys
from collections.abc import AsyncGenerator, Awaitable, Callable, Generator
from contextlib import (
    AsyncExitStack,
    ExitStack,
    aclosing,
    asynccontextmanager,
    closing,
    contextmanager,
    suppress,
)
from functools import cache, partial
from threading import get_ident
from types import BuiltinMethodType, CoroutineType, MethodType
from typing import Any

from .errors import RingfenceError

_LIBRARIES = (
    "aiomysql",
    "asyncmy",
    "asyncpg",
    "django.db",
    "mysql",
    "psycopg",
    "pymysql",
    "sqlalchemy",
)
# Classes of those libraries whose objects can send statements.
_SENDERS = (
    "connection",
    "cursor",
    "cursorwrapper",
    "preparedstatement",
    "query",
    "session",
    "_contextmanager",
)
# Methods that still work after the transaction, because they can't write.
_HARMLESS = ("__", "close", "fetchall", "fetchone", "in_", "is_")
_SPECIAL = [
    "enter",
    "exit",
    "aenter",
    "aexit",
    "iter",
    "next",
    "aiter",
    "anext",
    "call",
    "contains",
    "getitem",
]
# MySQL commits when another transaction begins.
_ENDS = r"(?i)\s*(begin|start|commit|end|abort|rollback(?!(\s+\w+)?\s+to\b))\b"


class Gate:
    """Lets the statements of one transaction through, until that ends."""

    def __init__(self, check_lock: Callable[[], None]) -> None:
        self._check_lock = check_lock
        self.is_closed = False
        # The calls under way, each with its thread, or with 0 if it is awaited.
        self._calls: dict[object, int] = {}

    def is_busy(self) -> bool:
        """True while another thread or task is in a call, which must end before the transaction."""
        return bool(set(self._calls.copy().values()) - {get_ident()})

    def check(self) -> None:
        if self.is_closed:
            error = RingfenceError(
                "the fenced transaction ended before its work did; "
                "wait for all statements inside the block, and don't commit or roll back there"
            )
            error.code = "fence_ended"
            raise error

    def guard(self, value: Any) -> Any:
        """Returns a stand-in if `value` can send statements."""
        kind: type = type(value)
        return self.stand_in(value) if _sends(kind) else value

    def stand_in(self, real: Any) -> Any:
        kind: type = type(real)
        return _stand_in_class(kind)(real, self)

    @contextmanager
    def lend(self, connection: Any) -> Generator[Any, None, None]:
        """Yields the object through which a block writes."""
        if not is_from("psycopg2", connection):
            yield self.stand_in(connection)
            return
        # The C functions of psycopg 2 accept no stand-in, so only the block's cursors get a guard.
        base: type = type(connection.cursor())
        factory, kind = connection.cursor_factory, _psycopg2_class(base)

        def guarded(*arguments: Any) -> Any:
            cursor = kind(*arguments)
            cursor._gate = self
            return cursor

        # Statements on a connection itself don't check the lock, with any driver.
        self._check_lock = lambda: None
        connection.cursor_factory = guarded
        try:
            yield connection
        finally:
            connection.cursor_factory = factory

    def call(self, real: Any, name: str, /, *arguments: Any, **keywords: Any) -> Any:
        # asyncpg's `fetchmany` runs a statement, and a cursor's doesn't.
        is_harmless = name.startswith(_HARMLESS) or (
            name == "fetchmany" and hasattr(real, "fetchone")
        )
        if name in ("begin", "commit", "rollback") or _ends_transaction(name, arguments):
            self.is_closed = True
        self._calls[call := object()] = get_ident()
        try:
            self._admit(is_harmless)
            if name == "cursor" and is_from("psycopg2", real):
                return self._psycopg2_cursor(real, *arguments, **keywords)
            result = getattr(real, name)(*arguments, **keywords)
        finally:
            del self._calls[call]
        if isinstance(result, CoroutineType):
            return self.awaited(result, is_harmless)
        return self._deferred(result) if name in ("copy", "stream") else self.guard(result)

    async def awaited(self, work: Awaitable[object], is_harmless: bool) -> Any:
        self._calls[call := object()] = 0
        try:
            self._admit(is_harmless)
            return self.guard(await work)
        finally:
            del self._calls[call]
            if isinstance(work, CoroutineType):
                work.close()

    def _admit(self, is_harmless: bool) -> None:
        if not is_harmless:
            self.check()
            self._check_lock()

    def _deferred(self, result: Any) -> Any:
        """psycopg's streams and copies send their statement at their first use, so check then."""
        if isinstance(result, Generator):
            return self._stream(result)
        if isinstance(result, AsyncGenerator):
            return self._async_stream(result)
        if is_from("contextlib", result):
            return self._copy(result) if hasattr(result, "__enter__") else self._async_copy(result)
        return self.guard(result)

    def _stream(self, rows: Generator[Any, None, None]) -> Generator[Any, None, None]:
        with closing(rows), suppress(StopIteration):
            yield self.call(rows, "send", None)
            yield from rows

    async def _async_stream(self, rows: AsyncGenerator[Any, None]) -> AsyncGenerator[Any, None]:
        async with aclosing(rows):
            with suppress(StopAsyncIteration):
                yield await self.awaited(anext(rows), is_harmless=False)
            async for row in rows:
                yield row

    @contextmanager
    def _copy(self, copy: object) -> Generator[Any, None, None]:
        with ExitStack() as stack:
            yield self.call(stack, "enter_context", copy)

    @asynccontextmanager
    async def _async_copy(self, copy: object) -> AsyncGenerator[Any, None]:
        async with AsyncExitStack() as stack:
            yield await self.call(stack, "enter_async_context", copy)

    def _psycopg2_cursor(
        self,
        connection: Any,
        name: object = None,
        cursor_factory: Any = None,
        *rest: Any,
        **more: Any,
    ) -> Any:
        """The helpers of psycopg 2 accept only real cursors, so this makes one of a subclass."""
        base: type = cursor_factory or type(connection.cursor())
        cursor = connection.cursor(name, _psycopg2_class(base), *rest, **more)
        cursor._gate = self
        return cursor


@cache
def _psycopg2_class(base: type) -> type:
    def method(name: str) -> Callable[..., Any]:
        return lambda self, *rest, **more: self._gate.call(super(kind, self), name, *rest, **more)

    names = ["execute", "executemany", "callproc", "copy_expert", "copy_from"]
    kind: Any = type(base.__name__, (base,), {name: method(name) for name in names})
    return kind  # type: ignore[no-any-return]


class _StandIn:
    _real: Any
    _gate: Gate

    def __init__(self, real: object, gate: Gate) -> None:
        vars(self).update(_real=real, _gate=gate)

    def __getattr__(self, name: str) -> Any:
        value = getattr(self._real, name)
        if name.startswith("_"):
            return value
        if isinstance(value, MethodType | BuiltinMethodType):
            return partial(self._gate.call, self._real, name)
        return self._gate.guard(value)

    def __setattr__(self, name: str, value: object) -> None:
        setattr(self._real, name, value)

    def __eq__(self, other: object) -> bool:
        return bool(self._real == unwrapped(other))

    def __hash__(self) -> int:
        return hash(self._real)

    def __repr__(self) -> str:
        return f"<fenced {self._real!r}>"

    def __str__(self) -> str:
        return str(self._real)

    def _await(self) -> Generator[Any, None, Any]:
        return self._gate.awaited(self._real, is_harmless=False).__await__()


@cache
def _stand_in_class(kind: type) -> type:
    """Returns a class that passes `isinstance` for `kind`, and has its special methods."""

    def method(name: str) -> Callable[..., Any]:
        return lambda self, *rest, **more: self._gate.call(self._real, name, *rest, **more)

    names = {f"__{name}__" for name in _SPECIAL} & set(dir(kind))
    members: dict[str, object] = {name: method(name) for name in names}
    members["__class__"] = property(lambda self: self._real.__class__)
    if hasattr(kind, "__await__"):
        members["__await__"] = _StandIn._await
    if any(one.__name__ in ("Session", "AsyncSession") for one in kind.__mro__):
        # A block that was given a `scoped_session` may call it to get its session.
        members["__call__"] = lambda self: self
    made = type(kind.__name__, (_StandIn,), members)
    # SQLAlchemy reflects tables through `inspect`, which ignores `__class__`.
    inspection: Any = sys.modules.get("sqlalchemy.inspection")
    if kind.__module__.startswith("sqlalchemy") and hasattr(inspection, "_inspects"):
        inspection._inspects(made)(lambda one: inspection.inspect(one._real, raiseerr=False))
    return made


def _sends(kind: type) -> bool:
    return any(
        one.__module__.lower().startswith(_LIBRARIES) and one.__name__.lower().endswith(_SENDERS)
        for one in kind.__mro__
    )


def _ends_transaction(method: str, arguments: tuple[object, ...]) -> bool:
    if not arguments or not method.startswith(("exec", "query")):
        return False
    statement = getattr(arguments[0], "text", arguments[0])
    return isinstance(statement, str) and re.match(_ENDS, statement) is not None


def is_from(package: str, connection: object) -> bool:
    return any(
        kind.__module__.partition(".")[0] == package for kind in connection.__class__.__mro__
    )


def unwrapped(connection: Any) -> Any:
    return connection._real if isinstance(connection, _StandIn) else connection
