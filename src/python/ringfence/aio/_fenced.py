"""Fenced transactions on the program's own connection, for asyncio."""

import asyncio
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from typing import Any, NamedTuple

from .._base import BaseClaims, T
from .._cutting import blaming_loss, cut_after_loss
from .._fenced import (
    DRAIN_PAUSE,
    MYSQL_BEGIN,
    MYSQL_PROBE,
    MYSQL_RESTORE,
    Fence,
    drivers_own,
    executor,
    is_in_transaction,
    is_mysql_connection,
    one_connection,
    resolved,
    unusable,
)
from .._stand_in import Gate, is_from


class _Driver(NamedTuple):
    execute: Callable[[str], Awaitable[object]]
    transaction: AbstractAsyncContextManager[object]


def _cursor_of(connection: Any) -> Callable[[str], Awaitable[None]]:
    async def execute(statement: str) -> None:
        async with connection.cursor() as cursor:
            await cursor.execute(statement)

    return execute


def _sqlalchemy(connection: Any, fence: Fence) -> _Driver:
    if not hasattr(connection, "run_sync"):
        raise unusable(connection, "asynchronous")
    fence.require_idle(is_in_transaction(connection))

    async def execute(statement: str) -> None:
        await connection.execute(sys.modules["sqlalchemy"].text(statement))

    @asynccontextmanager
    async def transaction() -> AsyncIterator[None]:
        with one_connection(getattr(connection, "sync_session", None)) as check:
            async with connection.begin():
                # At the level AUTOCOMMIT, `begin` does nothing.
                with fence.step("begin"):
                    await execute(fence.mark)
                    await execute(fence.verify)
                yield
                check()

    return _Driver(execute, transaction())


@asynccontextmanager
async def _psycopg_transaction(connection: Any) -> AsyncIterator[None]:
    try:
        async with connection.transaction():
            yield
    finally:
        # A cancellation may have prevented the rollback, and the transaction would block others.
        if connection.info.transaction_status:
            await connection.close()


@asynccontextmanager
async def _asyncpg_transaction(connection: Any) -> AsyncIterator[None]:
    has_begun = False
    try:
        async with connection.transaction():
            has_begun = True
            yield
    finally:
        # A cancellation may have left the `BEGIN` under way, or prevented the rollback.
        if not connection.is_closed() and (not has_begun or connection.is_in_transaction()):
            connection.terminate()


@asynccontextmanager
async def _mysql_transaction(connection: Any) -> AsyncIterator[None]:
    execute = _cursor_of(connection)

    async def tidy(*statements: str) -> None:
        try:
            for statement in statements:
                await execute(statement)
        except BaseException as error:
            connection.close()
            if not isinstance(error, Exception):
                raise

    try:
        for statement in MYSQL_BEGIN:
            await execute(statement)
        yield
        await execute("COMMIT")
    except BaseException:
        await tidy("ROLLBACK", MYSQL_RESTORE)
        raise
    await tidy(MYSQL_RESTORE)


async def _driver(connection: Any, fence: Fence) -> _Driver:
    if is_from("sqlalchemy", connection):
        return _sqlalchemy(connection, fence)
    if hasattr(connection, "is_in_transaction"):
        fence.require_idle(not connection.is_closed() and connection.is_in_transaction())
        return _Driver(connection.execute, _asyncpg_transaction(connection))
    if not hasattr(connection, "__aenter__") or not hasattr(connection, "cursor"):
        raise unusable(connection, "asynchronous")
    execute = _cursor_of(connection)
    if fence.database == "mysql" and is_mysql_connection(connection):
        with fence.step("idle"):
            await execute(MYSQL_PROBE)
        return _Driver(execute, _mysql_transaction(connection))
    if fence.database == "mysql" or not hasattr(connection, "info"):
        raise unusable(connection, fence.database)
    fence.require_idle(not connection.closed and connection.info.transaction_status)
    return _Driver(execute, _psycopg_transaction(connection))


@asynccontextmanager
async def fenced(lock: BaseClaims, given: T, database: str) -> AsyncIterator[T]:
    fence, connection = Fence(lock, database), resolved(given)
    gate = Gate(connection, fence.database, lock._check_owned)
    with fence.alone_on(connection), blaming_loss(lock):
        execute, transaction = await _driver(connection, fence)
        async with transaction:
            with fence.step("check"):
                for statement in [*fence.checks, fence.mark]:
                    await execute(statement)
            is_orm = is_from("sqlalchemy", connection)
            own = await connection.run_sync(drivers_own) if is_orm else connection
            with cut_after_loss(lock, own):
                # The check may have waited for a former holder's transaction.
                lock._check_owned()
                lock.progress()
                try:
                    yield gate.open()
                    gate.check()
                finally:
                    gate.close()
                    while gate.is_busy():
                        await asyncio.sleep(DRAIN_PAUSE)
                with fence.step("verify"):
                    await execute(fence.verify)
            lock._check_owned()


async def fence_within(lock: BaseClaims, target: object, database: str) -> None:
    fence, execute = Fence(lock, database), executor(target, _cursor_of)
    for step, statements in [("join", [fence.mark, fence.verify]), ("check", fence.checks)]:
        with fence.step(step):
            for statement in statements:
                if not isinstance(result := execute(statement), Awaitable):
                    raise TypeError("`execute` must be asynchronous, or use ringfence.Client")
                await result
    lock._check_owned()
    lock.progress()
