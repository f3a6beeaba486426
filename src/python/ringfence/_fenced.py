"""Fenced transactions on the program's own connection. No driver is a dependency.

A loss doesn't interrupt the code of this file, so it can't skip a rollback.
"""

import sys
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from typing import Any, NamedTuple

from ._base import BaseClaims, T
from ._cutting import blaming_loss, cut_after_loss
from ._engine import run
from ._stand_in import Gate, is_from, unwrapped
from .errors import InvalidArgumentError, RingfenceError

# MySQL refuses this inside a transaction. Its drivers don't reliably know of one.
MYSQL_PROBE = "SET TRANSACTION READ WRITE"
# Without autocommit, statements that follow DDL or a deadlock can still be rolled back.
MYSQL_BEGIN = ["SET @ringfence_autocommit = @@autocommit, autocommit = 0", "START TRANSACTION"]
MYSQL_RESTORE = "SET autocommit = @ringfence_autocommit"
# Seconds between two looks at the statements that other threads or tasks still run.
DRAIN_PAUSE = 0.005

# The connections that are in a fenced transaction, or about to begin one, by their ids.
_busy: dict[int, "Fence"] = {}


class Fence:
    """The statements of one transaction, and the meaning of their errors."""

    def __init__(self, lock: BaseClaims, database: str) -> None:
        statements = run("fence", on=lock._target(), database=database)
        self.database: str = statements["database"]
        self.mark: str = statements["mark"]
        self.checks: list[str] = statements["checks"]
        self.verify: str = statements["verify"]

    def require_idle(self, is_in_transaction: object) -> None:
        if is_in_transaction:
            run("fence_error", database=self.database, step="idle", codes="25001", message="")

    @contextmanager
    def alone_on(self, connection: object) -> Iterator[None]:
        """Two threads or tasks could otherwise both find the connection idle."""
        self.require_idle(_busy.setdefault(id(connection), self) is not self)
        try:
            yield
        finally:
            del _busy[id(connection)]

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


def resolved(connection: Any) -> Any:
    """Returns the object behind a stand-in, or behind a name that differs in each thread."""
    connection = unwrapped(connection)
    if is_from("sqlalchemy", connection) and hasattr(connection, "registry"):
        return connection()
    if is_from("django", connection) and hasattr(connection, "_connections"):
        return connection._connections[connection.alias]
    return connection


def is_mysql_connection(connection: object) -> bool:
    """A wrapper that only has `cursor` may take each one from another connection."""
    has_id = any(hasattr(connection, name) for name in ["thread_id", "connection_id"])
    return has_id or is_from("dbutils", connection)


def executor(target: Any, cursor_of: Callable[[Any], Callable[[str], Any]]) -> Callable[[str], Any]:
    """Returns the function that runs the statements of `fence`."""
    if getattr(target, "__name__", "") == "execute" and is_from(
        "sqlalchemy", owner := getattr(target, "__self__", None)
    ):
        target = owner
    if is_from("sqlalchemy", target) and hasattr(target, "execute"):
        return lambda statement: target.execute(sys.modules["sqlalchemy"].text(statement))
    if not hasattr(target, "execute") and hasattr(target, "cursor"):
        return cursor_of(target)
    execute: Callable[[str], Any] = getattr(target, "execute", target)
    if not callable(execute) or is_from("sqlalchemy", target):
        raise TypeError(
            "`execute` must be the transaction's connection, session or cursor, or a function "
            f"that runs a statement there, not {type(target).__name__}"
        )
    return execute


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
    # Django doesn't know of a transaction that plain SQL has begun.
    _require_idle(connection.connection, fence)
    atomic = sys.modules["django.db.transaction"].atomic(using=connection.alias)
    return _Driver(_cursor_of(connection), atomic)


def _sqlalchemy(connection: Any, fence: Fence) -> _Driver:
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
    _require_idle(connection, fence)
    transaction = _mysql_transaction if fence.database == "mysql" else _psycopg_transaction
    return _Driver(_cursor_of(connection), transaction(connection))


def _require_idle(connection: Any, fence: Fence) -> None:
    if fence.database == "mysql" and is_mysql_connection(connection):
        with fence.step("idle"):
            _cursor_of(connection)(MYSQL_PROBE)
    elif fence.database == "postgres" and hasattr(connection, "info"):
        fence.require_idle(not connection.closed and connection.info.transaction_status)
    else:
        raise unusable(connection, fence.database)


def drivers_own(connection: Any) -> object:
    """Returns the driver's connection on which an ORM's transaction runs."""
    if is_from("sqlalchemy", connection):
        one = connection.connection() if hasattr(connection, "get_bind") else connection
        return one.connection.driver_connection
    return connection.connection if is_from("django", connection) else connection


@contextmanager
def fenced(lock: BaseClaims, given: T, database: str) -> Iterator[T]:
    fence, connection = Fence(lock, database), resolved(given)
    gate = Gate(connection, fence.database, lock._check_owned)
    with fence.alone_on(connection), blaming_loss(lock):
        execute, transaction = _driver(connection, fence)
        with transaction:
            with fence.step("check"):
                for statement in [*fence.checks, fence.mark]:
                    execute(statement)
            with cut_after_loss(lock, drivers_own(connection)):
                # The check may have waited for a former holder's transaction.
                lock._check_owned()
                lock.progress()
                try:
                    yield gate.open()
                    gate.check()
                finally:
                    gate.close()
                    while gate.is_busy():
                        time.sleep(DRAIN_PAUSE)
                with fence.step("verify"):
                    execute(fence.verify)
            lock._check_owned()


def fence_within(lock: BaseClaims, target: object, database: str) -> None:
    fence, execute = Fence(lock, database), executor(target, _cursor_of)
    for step, statements in [("join", [fence.mark, fence.verify]), ("check", fence.checks)]:
        with fence.step(step):
            for statement in statements:
                if isinstance(result := execute(statement), Awaitable):
                    getattr(result, "close", lambda: None)()
                    raise TypeError("this connection needs a lock of ringfence.aio.Client")
    lock._check_owned()
    lock.progress()
