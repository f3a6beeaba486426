"""Stand-ins for a fenced connection, and for the cursors and queries that come from it.

Threads and tasks can outlive the block that started them. Their statements would then run outside
the transaction, so the stand-ins refuse them. The block's own thread or task may still read.
"""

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
from functools import cache, lru_cache, partial
from threading import current_thread, get_ident
from types import BuiltinMethodType, CoroutineType, MethodType
from typing import Any

from ._calls import Call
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
    "copy",
    "cursor",
    "cursorwrapper",
    "databasewrapper",
    "preparedstatement",
    "query",
    "session",
    "transaction",
    "_contextmanager",
)
# Methods of psycopg whose results send their statement at their first use.
_DEFERRED = ("copy", "stream", "transaction")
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

# The gates of the running blocks, by the ids of their connections.
_open: dict[int, "Gate"] = {}


class Gate:
    """Lets the statements of one transaction through, until that ends."""

    def __init__(self, connection: object, database: str, check_lock: Callable[[], None]) -> None:
        self._connection, self._database, self._check_lock = connection, database, check_lock
        self._owner = _caller()
        self._is_closed = self._has_left = False
        # The calls under way, each with its thread, or with 0 if it is awaited.
        self._calls: dict[object, int] = {}

    def is_busy(self) -> bool:
        """True while another thread or task is in a call, which must end before the transaction."""
        return bool(set(self._calls.copy().values()) - {get_ident()})

    def check(self) -> None:
        if self._is_closed:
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

    def open(self) -> Any:
        """Returns the object through which the block writes."""
        _open[id(self._connection)] = self
        return self.stand_in(self._connection)

    def close(self) -> None:
        self._is_closed = self._has_left = True
        _open.pop(id(self._connection), None)

    def call(self, real: Any, name: str, /, *arguments: Any, **keywords: Any) -> Any:
        later = _open.get(id(self._connection), self)
        if later is not self and later._owner == _caller():
            # The program uses a cursor of this block in a later one, whose fence protects it.
            return later.call(real, name, *arguments, **keywords)
        call = Call(real, name, arguments, keywords)
        is_free = call.is_harmless() or (
            self._is_back_with_owner() and call.only_reads(self._database)
        )
        if not is_free and call.ends_transaction(self._database):
            self._is_closed = True
        result = self._run(partial(getattr(real, name), *arguments, **keywords), is_free)
        if isinstance(result, CoroutineType):
            return self.awaited(result, is_free)
        guarded = self._deferred(result, is_free) if name in _DEFERRED else self.guard(result)
        if isinstance(guarded, _StandIn):
            vars(guarded).update(_is_free=is_free)
        return guarded

    def _is_back_with_owner(self) -> bool:
        return self._has_left and id(self._connection) not in _open and self._owner == _caller()

    def _run(self, work: Callable[[], Any], is_free: bool) -> Any:
        self._calls[call := object()] = get_ident()
        try:
            self._admit(is_free)
            return work()
        finally:
            del self._calls[call]

    async def awaited(self, work: Awaitable[object], is_free: bool) -> Any:
        self._calls[call := object()] = 0
        try:
            self._admit(is_free)
            return self.guard(await work)
        finally:
            del self._calls[call]
            if isinstance(work, CoroutineType):
                work.close()

    def _admit(self, is_free: bool) -> None:
        if not is_free:
            self.check()
            self._check_lock()

    def _deferred(self, result: Any, is_free: bool) -> Any:
        if isinstance(result, Generator):
            return self._stream(result, is_free)
        if isinstance(result, AsyncGenerator):
            return self._async_stream(result, is_free)
        if is_from("contextlib", result):
            block = self._block if hasattr(result, "__enter__") else self._async_block
            return block(result, is_free)
        return self.guard(result)

    def _stream(
        self, rows: Generator[Any, None, None], is_free: bool
    ) -> Generator[Any, None, None]:
        with closing(rows), suppress(StopIteration):
            yield self._run(rows.__next__, is_free)
            yield from rows

    async def _async_stream(
        self, rows: AsyncGenerator[Any, None], is_free: bool
    ) -> AsyncGenerator[Any, None]:
        async with aclosing(rows):
            with suppress(StopAsyncIteration):
                yield await self.awaited(anext(rows), is_free)
            async for row in rows:
                yield row

    @contextmanager
    def _block(self, manager: Any, is_free: bool) -> Generator[Any, None, None]:
        with ExitStack() as stack:
            entered = self._run(lambda: stack.enter_context(manager), is_free)
            stack.push(_unwrap_rollback)
            yield self.guard(entered)

    @asynccontextmanager
    async def _async_block(self, manager: Any, is_free: bool) -> AsyncGenerator[Any, None]:
        async with AsyncExitStack() as stack:
            entered = await self.awaited(stack.enter_async_context(manager), is_free)
            stack.push(_unwrap_rollback)
            yield entered


def _unwrap_rollback(_kind: object, error: Any, _traceback: object) -> None:
    """psycopg finds the target of a `Rollback` by identity."""
    if isinstance(getattr(error, "transaction", None), _StandIn):
        error.transaction = unwrapped(error.transaction)


def _caller() -> object:
    """Returns the running task, or else the thread."""
    with suppress(KeyError, AttributeError, RuntimeError):
        return sys.modules["asyncio"].current_task()
    return current_thread()


class _StandIn:
    _real: Any
    _gate: Gate
    # Whether the call that returned this object needed no fence. It may have yet to be awaited.
    _is_free = False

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
        return self._gate.awaited(self._real, self._is_free).__await__()


class _Psycopg2StandIn(_StandIn):
    """Is also a real cursor, even if it stands in for a connection.

    The C functions of psycopg 2, such as `quote_ident`, accept only a real connection or cursor.
    """

    def __init__(self, real: Any, gate: Gate) -> None:
        _StandIn.__init__(self, real, gate)
        cursor = sys.modules["psycopg2.extensions"].cursor
        cursor.__init__(self, real.connection if isinstance(real, cursor) else real)
        # `register_type` adds to this dictionary.
        if real.string_types is None:
            real.string_types = {}
        cursor.string_types.__set__(self, real.string_types)

    def __getattribute__(self, name: str) -> Any:
        # `sql.Literal` needs the real connection, which it takes from a cursor.
        if sys._getframe(1).f_globals.get("__name__") == "psycopg2.sql":
            return type(self) if name == "__class__" else object.__getattribute__(self, name)
        if name.startswith("_"):
            return object.__getattribute__(self, name)
        return self.__getattr__(name)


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
    bases: tuple[type, ...] = (_StandIn,)
    if any(one.__module__ == "psycopg2.extensions" for one in kind.__mro__):
        bases = (_Psycopg2StandIn, sys.modules["psycopg2.extensions"].cursor)
    made = type(kind.__name__, bases, members)
    # SQLAlchemy reflects tables through `inspect`, which ignores `__class__`.
    inspection: Any = sys.modules.get("sqlalchemy.inspection")
    if kind.__module__.startswith("sqlalchemy") and hasattr(inspection, "_inspects"):
        inspection._inspects(made)(lambda one: inspection.inspect(one._real, raiseerr=False))
    return made


@lru_cache(maxsize=1024)
def _sends(kind: type) -> bool:
    return any(
        one.__module__.lower().startswith(_LIBRARIES) and one.__name__.lower().endswith(_SENDERS)
        for one in kind.__mro__
    )


def is_from(package: str, connection: object) -> bool:
    return any(
        kind.__module__.partition(".")[0] == package for kind in connection.__class__.__mro__
    )


def unwrapped(connection: Any) -> Any:
    return connection._real if isinstance(connection, _StandIn) else connection
