"""Fenced transactions on real servers. FENCED_ATTEMPTS sets the races for each database."""

import asyncio
import os
import runpy
import signal
import sys
from collections import Counter
from contextlib import ExitStack, asynccontextmanager
from itertools import product
from pathlib import Path

import aiomysql
import asyncpg
import boto3
import moto
import psycopg
import pytest
import sqlalchemy
import sqlalchemy.ext.asyncio
import sqlalchemy.orm

import ringfence
import ringfence._fenced
from databases import DRIVERS, LEVELS, link
from support import EXAMPLES, LONG_TTL, NODE_APPLICATION, needs_node, succeeds, until

ATTEMPTS = int(os.environ.get("FENCED_ATTEMPTS", "1"))
MOMENTS = ["before the check", "after the check", "after the write", "before the commit"]
PAIRS = [(kind, driver) for kind, drivers in DRIVERS.items() for driver in drivers]

each_database = pytest.mark.parametrize("kind", DRIVERS)
each_driver = pytest.mark.parametrize(("kind", "driver"), PAIRS)
pytestmark = pytest.mark.skipif(
    not {"POSTGRES_PROGRAMS", "MYSQL_PROGRAMS"} <= os.environ.keys(),
    reason="PostgreSQL and MySQL aren't installed",
)


@pytest.fixture
def start(start, database, cluster, monkeypatch):
    """The test's programs find the database through variables."""
    for variable, value in database.variables.items():
        monkeypatch.setitem(cluster.environment, variable, value)
    return start


def insert(token):
    return f"INSERT INTO ledger (token) VALUES ({token})"


class Race:
    """Pauses a holder in its transaction while a successor takes the lock and tries to commit."""

    def __init__(self, server, database, pool, monkeypatch):
        self.server, self.database, self.pool = server, database, pool
        self.client, self.hooks = server.client(), {}
        self.lock = self.client.lock("race", ttl=LONG_TTL).acquire()
        self.outcomes = Counter()
        choose_driver = ringfence._fenced._driver

        def hooked(connection, fence):
            driver = choose_driver(connection, fence)

            def execute(statement):
                if "ringfence_fence(" in statement:
                    self.hooks.pop(id(connection), lambda: None)()
                driver.execute(statement)

            return driver._replace(execute=execute)

        monkeypatch.setattr(ringfence._fenced, "_driver", hooked)
        # A paused holder doesn't end its own connection either.
        monkeypatch.setattr(ringfence._fenced, "cut_after_loss", lambda *_: ExitStack())

    def succeed(self, link):
        with self.lock.fenced(link.connection, self.database.kind):
            link.execute(insert(self.lock.token))

    def run(self, old, new, moment):
        lock, token, checks = self.lock, self.lock.token, iter(MOMENTS[1::2])
        successor, is_overtaken = None, False

        def pause(now):
            nonlocal successor, is_overtaken
            if now == moment:
                self.server.lose("race")
                self.lock = self.client.lock("race", ttl=LONG_TTL).acquire()
                successor = self.pool.submit(self.succeed, new)
                until(lambda: successor.done() or self.database.has_waiter(), pause=0.002)
                is_overtaken = successor.done()

        def before_the_check():
            # The transaction's snapshot is then older than the successor's commit.
            old.execute("SELECT token FROM ledger WHERE id = -1")
            pause(MOMENTS[0])

        # A holder that pauses just after its own check still believes in its lock.
        lock._check_owned = lambda: pause(next(checks))
        self.hooks[id(old.connection)] = before_the_check
        try:
            with lock.fenced(old.connection, self.database.kind):
                old.execute(insert(token))
                pause(MOMENTS[2])
            outcome = "stale" if is_overtaken else "committed first"
        except Exception as error:
            is_refusal = getattr(error, "code", "") == "stale_token"
            assert is_overtaken and (is_refusal or "could not serialize" in str(error)), error
            outcome = "refused"
        successor.result()
        self.outcomes[outcome] += 1


@pytest.fixture
def race(ringfence_server, database, pool, monkeypatch):
    return Race(ringfence_server, database, pool, monkeypatch)


@each_driver
def test_no_stale_transaction_commits(race, database, kind, driver):
    rounds = -(-ATTEMPTS // (len(DRIVERS[kind]) * len(LEVELS) * len(MOMENTS)))
    for level in LEVELS:
        with link(database, driver, level) as old, link(database, DRIVERS[kind][0]) as new:
            for _, moment in product(range(rounds), MOMENTS):
                signal.alarm(LONG_TTL)
                race.run(old, new, moment)
    print(kind, driver, dict(race.outcomes))
    each = rounds * len(LEVELS)
    assert race.outcomes == {"refused": each, "committed first": 3 * each}
    written = database.written()
    assert written == sorted(written) and len(written) == 7 * each


@pytest.mark.parametrize("kind", ["postgres"])
def test_the_race_finds_a_check_that_locks_no_row(race, database):
    database.ask("""
        CREATE OR REPLACE FUNCTION ringfence_fence(lock_name text, lock_token bigint) RETURNS void
        LANGUAGE plpgsql AS $$ BEGIN
            IF (SELECT max(token) FROM ledger) > lock_token THEN RAISE 'ringfence: stale token';
            END IF;
        END $$""")
    try:
        with link(database, "psycopg") as old, link(database, "psycopg") as new:
            for moment in MOMENTS:
                race.run(old, new, moment)
    finally:
        database.install()
    assert race.outcomes == {"refused": 1, "stale": 3}


@each_driver
def test_a_failed_block_rolls_back(ringfence_server, database, kind, driver):
    client = ringfence_server.client()
    with link(database, driver) as (connection, execute):
        lock = client.lock("it's 100% :größer?\\", ttl=LONG_TTL).acquire()
        with pytest.raises(ZeroDivisionError), lock.fenced(connection, kind):
            execute(insert(1))
            raise ZeroDivisionError
        with lock.fenced(connection, kind):
            execute(insert(2))
        [name] = database.ask("SELECT name FROM ringfence_fences")
        assert name in ("it's 100% :größer?\\", "it's 100% :größer?\\".encode())

        database.ask("UPDATE ringfence_fences SET token = 999000000000000")
        refusal = f"stale token {lock.token}, the database has seen 999"
        with pytest.raises(ringfence.LockLostError, match=refusal), lock.fenced(connection, kind):
            execute(insert(3))

        with (
            pytest.raises(ringfence.LockLostError),
            client.lock("lost", ttl=LONG_TTL) as lock,
            lock.fenced(connection, kind),
        ):
            execute(insert(4))
            ringfence_server.lose(lock)
        with client.lock_all(["b", "a"], shared=["c"]) as locks, locks.fenced(connection, kind):
            execute(insert(5))
    assert database.written() == [2, 5]
    assert len(database.ask("SELECT name FROM ringfence_fences")) == 3


@each_driver
def test_an_open_transaction_is_refused_and_left_alone(client, name, database, kind, driver):
    with link(database, driver) as (connection, execute), client.lock(name) as lock:
        with lock.fenced(connection, kind):
            execute(insert(1))
            nested = lock.fenced(connection, kind)
            with pytest.raises(ringfence.InvalidArgumentError, match="already in a transaction"):
                nested.__enter__()
        if driver != "django" and not driver.endswith("autocommit"):
            execute("SELECT * FROM ledger")
            with pytest.raises(ringfence.InvalidArgumentError, match="already in a transaction"):
                lock.fenced(connection, kind).__enter__()
    assert database.written() == [1]


@each_database
def test_mistakes_are_explained(client, name, database, kind):
    def refused(lock, connection, message, database=kind):
        errors = (ringfence.RingfenceError, TypeError)
        with pytest.raises(errors, match=message), lock.fenced(connection, database):
            pytest.fail("the block ran")

    with ExitStack() as stack:
        connection, execute = stack.enter_context(link(database, DRIVERS[kind][0]))
        lock = stack.enter_context(client.lock(name))
        refused(stack.enter_context(client.lock(name + "s", shared=True)), connection, "exclusive")
        refused(lock, connection, '"postgres" or "mysql"', database="oracle")
        refused(lock, "postgres://", "not str")
        automatic = stack.enter_context(link(database, "sqlalchemy", "AUTOCOMMIT")).connection
        refused(lock, automatic, "AUTOCOMMIT")
        refused(lock, automatic.engine, "not Engine")

        with (
            pytest.raises(ringfence.RingfenceError, match="ended before"),
            lock.fenced(connection, kind),
        ):
            execute("COMMIT")
            execute(insert(1))
        assert database.written() == []

        database.ask(f"DROP {'PROCEDURE' if kind == 'mysql' else 'FUNCTION'} ringfence_fence")
        stack.callback(database.install)
        for driver in DRIVERS[kind]:
            with link(database, driver) as other:
                refused(lock, other.connection, f"ringfence fence sql {kind}")


@asynccontextmanager
async def asynchronous_link(database, driver):
    if driver == "sqlalchemy":
        url = database.url("aiomysql" if database.kind == "mysql" else "asyncpg")
        engine = sqlalchemy.ext.asyncio.create_async_engine(url)
        async with sqlalchemy.ext.asyncio.AsyncSession(engine) as session:
            yield session, lambda statement: session.execute(sqlalchemy.text(statement))
        await engine.dispose()
    elif driver == "aiomysql":
        async with aiomysql.connect(unix_socket=database.socket, user="root", db="shop") as link:
            yield link, link.query
    else:
        if driver == "asyncpg":
            link = await asyncpg.connect(host=database.socket, user="postgres", database="shop")
        else:
            options = {"host": database.socket, "user": "postgres", "dbname": "shop"}
            link = await psycopg.AsyncConnection.connect(**options)
        yield link, link.execute
        await link.close()


@pytest.mark.parametrize(
    ("kind", "driver"),
    [
        *product(["postgres"], ["psycopg", "asyncpg", "sqlalchemy"]),
        *product(["mysql"], ["aiomysql", "sqlalchemy"]),
    ],
)
def test_asyncio(ringfence_server, database, kind, driver):
    async def main():
        client = ringfence_server.aio_client()
        async with asynchronous_link(database, driver) as (connection, execute):
            lock = await client.lock("a", ttl=LONG_TTL).acquire()
            async with lock.fenced(connection, kind):
                await execute(insert(1))
                with pytest.raises(ringfence.InvalidArgumentError, match="already in a"):
                    await lock.fenced(connection, kind).__aenter__()
            database.ask("UPDATE ringfence_fences SET token = 999000000000000")
            with pytest.raises(ringfence.LockLostError, match="has seen 999"):
                async with lock.fenced(connection, kind):
                    await execute(insert(2))
            with pytest.raises(ringfence.LockLostError):
                async with client.lock("b", ttl=LONG_TTL) as lock, lock.fenced(connection, kind):
                    await execute(insert(3))
                    ringfence_server.lose(lock)
                    await asyncio.sleep(LONG_TTL)
            async with client.lock("b") as lock, lock.fenced(connection, kind):
                await execute(insert(4))

    asyncio.run(main())
    assert database.written() == [1, 4]


PAUSED = """
    import os, psycopg, ringfence, signal
    connection = psycopg.connect()
    with ringfence.Client().lock(name, ttl=3) as lock, lock.fenced(connection, "postgres"):
        connection.execute("INSERT INTO ledger (token) VALUES (1)")
        print("in the transaction")
        os.kill(os.getpid(), signal.SIGSTOP)
"""


@pytest.mark.parametrize("kind", ["postgres"])
@pytest.mark.parametrize("language", ["python", pytest.param("node", marks=needs_node)])
def test_a_stopped_process_does_not_block_its_successor(
    client, name, database, python, start, language
):
    is_node = language == "node"
    holder = start("node", NODE_APPLICATION / "paused.mjs", name) if is_node else python(PAUSED)
    holder.until("in the transaction")
    with (
        link(database, "psycopg") as (connection, execute),
        client.lock(name) as lock,
        lock.fenced(connection, "postgres"),
    ):
        execute(insert(2))
    holder.process.send_signal(signal.SIGCONT)
    assert holder.ended() == 1 and "LockLostError" in "\n".join(holder.said())
    assert database.written() == [2]


@needs_node
@each_database
def test_a_session_cannot_write_past_its_fence(ringfence_server, database, kind):
    lock = ringfence_server.client().lock("a", ttl=LONG_TTL).acquire()
    write = sqlalchemy.text(insert(lock.token))
    with link(database, "sqlalchemy") as first:
        engine = first.connection.engine
        with sqlalchemy.orm.Session(engine) as session:
            second = {"bind": engine.execution_options(logging_token="second")}
            with pytest.raises(ValueError, match="second one"), lock.fenced(session, kind):
                with pytest.raises(ValueError, match="second one"):
                    session.execute(write, bind_arguments=second)
                session.execute(write, bind_arguments=second)
        assert database.ask("SELECT token FROM ledger") == []

        first.execute("SELECT 1")
        with (
            pytest.raises(ringfence.RingfenceError, match="already in a transaction"),
            lock.fenced(sqlalchemy.orm.Session(first.connection), kind),
        ):
            pass


@each_database
def test_node(database, kind, start):
    program = start("env", f"DATABASE={kind}", "node", NODE_APPLICATION / "fenced.test.mjs")
    succeeds(program)


@pytest.mark.parametrize("kind", ["postgres"])
def test_the_manuals_examples(database, start, cluster, monkeypatch):
    database.ask("CREATE TABLE orders (id int, state text)")
    database.ask("INSERT INTO orders VALUES (7, 'new')")
    path = [Path(os.environ["RINGFENCE_CLI"]).parent, database.program(""), os.environ["PATH"]]
    monkeypatch.setitem(cluster.environment, "PATH", ":".join(map(str, path)))
    programs = [
        [sys.executable, EXAMPLES / "fenced/ship.py"],
        [sys.executable, EXAMPLES / "fenced/ship_async.py"],
        ["sh", "-e", EXAMPLES / "fenced/ship.sh"],
        [
            Path(os.environ["RINGFENCE_CLI"]).parent / "examples/fenced_postgres",
            f"host={database.socket} user=postgres dbname=shop",
        ],
        [sys.executable, EXAMPLES / "fenced/ship_orm.py"],
    ]
    if (NODE_APPLICATION / "fenced").exists():
        programs.append(["node", NODE_APPLICATION / "fenced/ship.mjs"])
        programs.append(["node", NODE_APPLICATION / "fenced/ship_orm.mjs"])
    for words in programs:
        database.ask("UPDATE orders SET state = 'new'")
        succeeds(start(*words))
        assert database.ask("SELECT state FROM orders") == ["shipped"], words
    database.ask("UPDATE ringfence_fences SET token = 999000000000000")
    rust = start(*programs[3])
    assert rust.ended() == 1 and "NotHeld" in "\n".join(rust.said())


def test_the_s3_example_refuses_a_former_holder(monkeypatch):
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    with moto.mock_aws():
        s3 = boto3.client("s3", region_name="us-east-1")
        s3.create_bucket(Bucket="shop")
        fenced_object = runpy.run_path(str(EXAMPLES / "fenced/s3.py"))["FencedObject"]
        old = fenced_object(s3, "shop", "report", token=5)
        old.write("old")
        new = fenced_object(s3, "shop", "report", token=6)
        assert new.data == "old"
        with pytest.raises(s3.exceptions.ClientError, match="PreconditionFailed"):
            old.write("stale")
        with pytest.raises(ringfence.LockLostError):
            fenced_object(s3, "shop", "report", token=5)
        new.write("new")
