"""Fences inside an ORM's transaction, and work that outlives its transaction or its lock."""

import asyncio
import os
import signal
import sys
import time
from contextlib import suppress
from pathlib import Path

import django.db.transaction
import psycopg
import psycopg2.extras
import psycopg2.sql
import pymysql
import pytest
import sqlalchemy.orm

import ringfence
import ringfence._cutting
import test_fenced
from databases import DRIVERS, link
from support import HAS_NODE, LONG_TTL, NODE_APPLICATION, until
from test_fenced import asynchronous_link, each_database, each_driver, insert

pytestmark = test_fenced.pytestmark


class Model(sqlalchemy.orm.DeclarativeBase):
    pass


class Row(Model):
    __tablename__ = "ledger"
    id = sqlalchemy.Column(sqlalchemy.Integer, primary_key=True)
    token = sqlalchemy.Column(sqlalchemy.BigInteger)


def ended():
    return pytest.raises(ringfence.RingfenceError, match="ended before its work")


def is_stopped(program):
    return os.waitid(os.P_PID, program.process.pid, os.WSTOPPED | os.WNOHANG)


@each_database
def test_a_paused_owner_neither_commits_nor_blocks(ringfence_server, database, kind, start, pool):
    client = ringfence_server.client()
    variables = [f"{key}={value}" for key, value in database.variables.items()]
    variables.append(f"PYTHONPATH={':'.join(sys.path)}")
    variables.append(f"RINGFENCE_ENDPOINTS={ringfence_server.endpoint}")
    python = [sys.executable, Path(__file__).with_name("paused_orm.py"), kind, database.directory]
    commands = dict.fromkeys(["django", "orm"], python)
    if HAS_NODE:
        commands |= dict.fromkeys(
            ["typeorm", "knex"], ("node", NODE_APPLICATION / "paused-orm.mjs", kind)
        )
    owners = {orm: start("env", *variables, *words, orm) for orm, words in commands.items()}

    def overtake(orm, owner):
        for moment, outcome in [("before the check", "refused"), ("after the write", "failed")]:
            owner.until(moment)
            until(lambda: is_stopped(owner))
            ringfence_server.lose(orm)
            with link(database, DRIVERS[kind][0]) as new, client.lock(orm, ttl=LONG_TTL) as lock:
                lock.fence(new.connection, kind)
                new.execute(insert(2))
                new.connection.commit()
            owner.process.send_signal(signal.SIGCONT)
            owner.until(outcome)

    list(pool.map(overtake, owners, owners.values()))
    assert database.written() == [2, 2] * len(owners)


@each_database
def test_a_waiting_check_ends_only_a_lower_token_of_its_own_name(database, kind, pool):
    call, limit = (
        ("CALL", "innodb_lock_wait_timeout = 6")
        if kind == "mysql"
        else ("SELECT", "lock_timeout = '6s'")
    )
    token = 2**40

    def compete(name, held, asked):
        with link(database, DRIVERS[kind][0]) as first, link(database, DRIVERS[kind][0]) as second:
            first.execute(f"{call} ringfence_fence('{name}', {held})")
            first.execute(f"{call} ringfence_fence('other {name}', 1)")
            if asked > held:
                second.execute(f"{call} ringfence_fence('{name}', {asked})")
                with pytest.raises((psycopg.OperationalError, pymysql.OperationalError)):
                    first.connection.commit()
                return
            second.execute(f"SET {limit}")
            with pytest.raises(Exception, match="timeout"):
                second.execute(f"{call} ringfence_fence('{name}', {asked})")
            first.connection.commit()

    names = ["equal", "higher", "lower", "größer " * 100]
    list(pool.map(compete, names, [token, token + 1, token - 1, 1], [token] * 4))


@each_database
def test_fence_leaves_the_transaction_to_its_orm(client, name, database, kind):
    with client.lock(name, ttl=LONG_TTL) as lock, link(database, "orm") as (session, _):
        with link(database, "django") as (connection, execute):
            with pytest.raises(ringfence.InvalidArgumentError, match="needs an open transaction"):
                lock.fence(connection, connection.vendor)
            with django.db.transaction.atomic(connection.alias):
                lock.fence(connection.cursor().execute, kind)
                with suppress(KeyError), django.db.transaction.atomic(connection.alias):
                    lock.fence(connection, kind)
                    execute(insert(0))
                    raise KeyError
                execute(insert(1))
            execute("BEGIN")
            with pytest.raises(ringfence.InvalidArgumentError, match="already in a transaction"):
                lock.fenced(connection, kind).__enter__()
        for end in [session.rollback, session.commit]:
            session.query(Row).count()
            lock.fence(session.execute, kind)
            session.add(Row(token=2))
            session.flush()
            end()
        with pytest.raises(TypeError, match="not Engine"):
            lock.fence(session.bind, kind)
    assert database.written() == [1, 2]


@each_driver
def test_nothing_of_the_block_writes_after_its_transaction(client, name, database, kind, driver):
    is_alchemy = driver in ("sqlalchemy", "orm")
    text = sqlalchemy.text if is_alchemy else str
    with link(database, driver) as (connection, _), client.lock(name, ttl=LONG_TTL) as lock:
        with lock.fenced(connection, kind) as db:
            assert isinstance(db, type(connection))
            execute = db.execute if is_alchemy else db.cursor().__enter__().execute
            for statement in ["SAVEPOINT a", insert(0), "ROLLBACK TO SAVEPOINT a", insert(1)]:
                execute(text(statement))
            if driver == "psycopg2":
                composed = psycopg2.sql.SQL("SELECT * FROM (VALUES %s) AS {}").format(
                    psycopg2.sql.Identifier("a")
                )
                psycopg2.extras.execute_values(db.cursor(), composed, [(1,)])
                assert composed.as_string(db).endswith('"a"')
                psycopg2.extras.register_uuid(conn_or_curs=db)
            if driver == "orm":
                assert db() is db
                query = db.query(Row).filter(Row.id.in_(db.query(Row.id)))
                assert [row.token for row in query] == [query[0].token] == [1]
        with ended():
            execute(text(insert(2)))
        if driver == "orm":
            with ended():
                query.delete()
        with ended(), lock.fenced(db, kind) as db:
            (db if is_alchemy else db.cursor()).execute(text(insert(3)))
            with ended():
                db.commit()
    assert database.written() == [1]


@pytest.mark.parametrize(
    ("kind", "driver"),
    [
        ("postgres", "psycopg"),
        ("postgres", "asyncpg"),
        ("postgres", "sqlalchemy"),
        ("mysql", "aiomysql"),
        ("mysql", "sqlalchemy"),
    ],
)
def test_asyncio(ringfence_server, database, kind, driver, monkeypatch):
    async def write(db, token, after):
        if driver in ("aiomysql", "psycopg"):
            async with db.cursor() as cursor:
                await after
                return await cursor.execute(insert(token))
        await after
        await db.execute(
            sqlalchemy.text(insert(token)) if driver == "sqlalchemy" else insert(token)
        )

    async def main():
        lock, late = (
            await ringfence_server.aio_client().lock("a", ttl=LONG_TTL).acquire(),
            asyncio.Event(),
        )
        async with asynchronous_link(database, driver) as (connection, execute):
            with suppress(KeyError):
                async with lock.fenced(connection, kind) as db:
                    branch = asyncio.create_task(write(db, 0, late.wait()))
                    await write(db, 0, asyncio.sleep(0))
                    raise KeyError
            late.set()
            with ended():
                await branch
            if driver in ("aiomysql", "psycopg"):
                cursor = await db.cursor() if driver == "aiomysql" else db.cursor()
                await cursor.execute("SELECT 7")
                assert await cursor.fetchone() == (7,)
            elif driver == "asyncpg":
                assert await db.fetchval("SELECT 7") == 7
            else:
                assert await db.scalar(sqlalchemy.select(7)) == 7
            if driver == "asyncpg":
                await execute("BEGIN")
            await lock.fence(connection, kind)
            await execute(insert(1))
            await (execute("COMMIT") if driver == "asyncpg" else connection.commit())

            with pytest.raises(ringfence.LockLostError):
                async with lock.fenced(connection, kind):
                    ringfence_server.lose(lock)
                    while True:
                        await execute(insert(2))
                        await asyncio.sleep(0.01)

    monkeypatch.setattr(ringfence._cutting, "_GRACE", 0)
    asyncio.run(main())
    assert database.written() == [1]


@each_driver
def test_a_loss_ends_a_transaction_whose_block_goes_on(
    ringfence_server, database, kind, driver, monkeypatch
):
    monkeypatch.setattr(ringfence._cutting, "_GRACE", 0.1)
    lock = ringfence_server.client().lock("a", ttl=LONG_TTL).acquire()
    with link(database, driver) as (connection, execute):
        with pytest.raises(ringfence.LockLostError), lock.fenced(connection, kind):
            ringfence_server.lose(lock)
            while True:
                execute("SELECT 1" if kind == "mysql" else f"SELECT pg_sleep({LONG_TTL})")
                time.sleep(0.01)
        # This waits for the transaction's end, and can't cause it.
        database.ask("INSERT INTO ringfence_fences VALUES ('a', 1)")


@pytest.mark.parametrize("kind", ["postgres"])
def test_streams_and_copies_do_not_start_after_the_block(ringfence_server, database, kind):
    returning, copying = f"{insert(1)}, (2) RETURNING token", "COPY ledger (token) FROM STDIN"
    lock = ringfence_server.client().lock("a", ttl=LONG_TTL)
    with database.connect(autocommit=True) as connection, lock:
        with lock.fenced(connection, kind) as db:
            assert list(db.cursor().stream(returning)) == [(1,), (2,)]
            with db.cursor().copy(copying) as copy:
                copy.write_row([3])
            rows, copy = db.cursor().stream(returning), db.cursor().copy(copying)
        with ended():
            list(rows)
        with ended(), copy:
            pass
        # An abandoned stream must free its connection for the rollback.
        with suppress(KeyError), lock.fenced(connection, kind) as db:
            for _ in db.cursor().stream(returning):
                raise KeyError

    async def main():
        lock = ringfence_server.aio_client().lock("a", ttl=LONG_TTL)
        async with asynchronous_link(database, "psycopg") as (connection, _), lock:
            async with lock.fenced(connection, kind) as db:
                assert [row async for row in db.cursor().stream(returning)] == [(1,), (2,)]
                async with db.cursor().copy(copying) as copy:
                    await copy.write_row([3])
                rows, copy = db.cursor().stream(returning), db.cursor().copy(copying)
            with ended():
                await anext(rows)
            with ended():
                await copy.__aenter__()

    asyncio.run(main())
    assert database.written() == [1, 2, 3] * 2


@pytest.mark.parametrize("kind", ["postgres"])
def test_sqlalchemy_reflects_tables_through_the_stand_in(client, name, database, kind):
    lock = client.lock(name, ttl=LONG_TTL)
    with link(database, "sqlalchemy") as (connection, _), lock, lock.fenced(connection, kind) as db:
        assert sqlalchemy.inspect(db).has_table("ledger")
        ledger = sqlalchemy.Table("ledger", sqlalchemy.MetaData(), autoload_with=db)
        db.execute(ledger.insert().values(token=1))
    assert database.written() == [1]
