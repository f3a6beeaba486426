"""Fenced transactions on the program's own connection. No driver is a dependency.

A loss doesn't interrupt the code of this file, so it can't skip a rollback.
"""

import sys
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from typing import Any, NamedTuple

from ._base import BaseClaims, T
from ._engine import run
from .errors import InvalidArgumentError, RingfenceError

# MySQL refuses this inside a transaction. Its drivers don't reliably know of one.
MYSQL_PROBE = "SET TRANSACTION READ WRITE"
# Without autocommit, statements that follow DDL or a deadlock can still be rolled back.
MYSQL_BEGIN = ["SET @ringfence_autocommit = @@autocommit, autocommit = 0", "START TRANSACTION"]
MYSQL_RESTORE = "SET autocommit = @ringfence_autocommit"


class Fence:
    """The statements of one transaction, and the meaning of their errors."""

    def __init__(self, lock: BaseClaims, database: str) -> None:
        statements = run("fence", on=lock._target(), database=database)
        self.database: str = statements["database"]
        self.mark: str = statements["mark"]
        self.checks: list[str] = [*statements["checks"], self.mark]
        self.verify: str = statements["verify"]

    def require_idle(self, is_in_transaction: object) -> None:
        if is_in_transaction:
            run("fence_error", database=self.database, step="idle", codes="25001", message="")

    @contextmanager
    def step(self, step: str) -> Iterator[None]:
        """Replaces the driver's errors that concern the fence."""
        try:
            yield
        except Exception as error:
            # Django and SQLAlchemy wrap the driver's error.
            original = getattr(error, "orig", None) or error.__cause__ or error
            codes = [getattr(original, name, "") for name in ["sqlstate", "pgcode", "errno"]]
            codes += [number for number in original.args[:1] if isinstance(number, int)]
            texts = [text for text in original.args if isinstance(text, str)]
            details = {"codes": " ".join(map(str, codes)), "message": "\n".join(texts)}
            try:
                run("fence_error", database=self.database, step=step, **details)
            except RingfenceError as explanation:
                raise explanation from error
            raise


def is_from(package: str, connection: object) -> bool:
    return any(kind.__module__.partition(".")[0] == package for kind in type(connection).__mro__)


def unusable(connection: object, kind: str) -> TypeError:
    return TypeError(
        f"`connection` must be one {kind} connection or session, not {type(connection).__name__}; "
        "take one from your pool or engine first"
    )


def is_in_transaction(connection: Any) -> bool:
    """Asks SQLAlchemy's connection or session, and the connection that a session is bound to."""
    both = [connection, getattr(connection, "bind", None)]
    return any(one.in_transaction() for one in both if hasattr(one, "in_transaction"))


@contextmanager
def one_connection(session: Any) -> Iterator[Callable[[], None]]:
    """Refuses a second connection of an SQLAlchemy session, since the check protects only one.

    The yielded function repeats that refusal, in case the block has caught it.
    """
    used: set[object] = set()

    def check() -> None:
        if len(used) > 1:
            raise InvalidArgumentError(
                "a fenced transaction protects one connection, and this session began to use a "
                "second one; fence a session without `binds`, or whose binds are all one engine"
            )

    def on_begin(_session: object, _transaction: object, connection: object) -> None:
        used.add(connection)
        check()

    if not hasattr(session, "get_bind"):
        yield check
        return
    events = sys.modules["sqlalchemy"].event
    events.listen(session, "after_begin", on_begin)
    try:
        yield check
    finally:
        events.remove(session, "after_begin", on_begin)


class _Driver(NamedTuple):
    execute: Callable[[str], object]
    transaction: AbstractContextManager[object]


def _cursor_of(connection: Any) -> Callable[[str], None]:
    def execute(statement: str) -> None:
        with connection.cursor() as cursor:
            cursor.execute(statement)

    return execute


def _django(connection: Any, fence: Fence) -> _Driver:
    fence.require_idle(connection.in_atomic_block or not connection.get_autocommit())
    atomic = sys.modules["django.db.transaction"].atomic(using=connection.alias)
    return _Driver(_cursor_of(connection), atomic)


def _sqlalchemy(connection: Any, fence: Fence) -> _Driver:
    if hasattr(connection, "registry"):
        connection = connection()  # A scoped session.
    if not hasattr(connection, "in_transaction") or hasattr(connection, "run_sync"):
        raise unusable(connection, "blocking")
    fence.require_idle(is_in_transaction(connection))

    def execute(statement: str) -> None:
        connection.execute(sys.modules["sqlalchemy"].text(statement))

    @contextmanager
    def transaction() -> Iterator[None]:
        with one_connection(connection) as check, connection.begin():
            # At the level AUTOCOMMIT, `begin` does nothing.
            with fence.step("begin"):
                execute(fence.mark)
                execute(fence.verify)
            yield
            check()

    return _Driver(execute, transaction())


@contextmanager
def _psycopg_transaction(connection: Any) -> Iterator[None]:
    try:
        # psycopg 2 has no `transaction`, and its `with` doesn't close the connection.
        with connection.transaction() if hasattr(connection, "transaction") else connection:
            yield
    finally:
        # An interrupted query prevents the rollback, and the transaction would block others.
        if connection.info.transaction_status:
            connection.close()


@contextmanager
def _mysql_transaction(connection: Any) -> Iterator[None]:
    execute = _cursor_of(connection)
    try:
        for statement in MYSQL_BEGIN:
            execute(statement)
        yield
        execute("COMMIT")
    except BaseException:
        with _closing_on_error(connection):
            execute("ROLLBACK")
            execute(MYSQL_RESTORE)
        raise
    with _closing_on_error(connection):
        execute(MYSQL_RESTORE)


@contextmanager
def _closing_on_error(connection: Any) -> Iterator[None]:
    try:
        yield
    except Exception:
        with suppress(Exception):
            connection.close()


def _driver(connection: Any, fence: Fence) -> _Driver:
    if is_from("django", connection) and hasattr(connection, "in_atomic_block"):
        return _django(connection, fence)
    if is_from("sqlalchemy", connection):
        return _sqlalchemy(connection, fence)
    is_async = any(hasattr(connection, name) for name in ["__aenter__", "is_in_transaction"])
    if is_async or not hasattr(connection, "cursor"):
        raise unusable(connection, "blocking")
    execute = _cursor_of(connection)
    if fence.database == "mysql":
        with fence.step("idle"):
            execute(MYSQL_PROBE)
        return _Driver(execute, _mysql_transaction(connection))
    if not hasattr(connection, "info"):
        raise unusable(connection, "psycopg, Django or SQLAlchemy")
    fence.require_idle(not connection.closed and connection.info.transaction_status)
    return _Driver(execute, _psycopg_transaction(connection))


@contextmanager
def fenced(lock: BaseClaims, connection: T, database: str) -> Iterator[T]:
    fence = Fence(lock, database)
    execute, transaction = _driver(connection, fence)
    with transaction:
        with fence.step("check"):
            for statement in fence.checks:
                execute(statement)
        # The check may have waited for a former holder's transaction.
        lock.check()
        yield connection
        with fence.step("verify"):
            execute(fence.verify)
        lock.check()
