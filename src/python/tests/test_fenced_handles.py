"""The objects that a fenced block gets: what they refuse, and what still works after it."""

import json
import uuid
from pathlib import Path

import psycopg
import psycopg2.extras
import psycopg2.sql
import pytest
import sqlalchemy

import test_fenced
from databases import DRIVERS, link
from support import LONG_TTL
from test_fenced import each_database, each_driver, insert
from test_fenced_applications import Row, ended

pytestmark = test_fenced.pytestmark
on_postgres = pytest.mark.parametrize("kind", ["postgres"])
STATEMENTS = json.loads((Path(__file__).parents[2] / "node/tests/statements.json").read_text())


@pytest.fixture
def lock(client, name):
    with client.lock(name, ttl=LONG_TTL) as lock:
        yield lock


@each_database
def test_sql_cannot_end_the_transaction_and_only_reads_follow_it(lock, database, kind):
    both, own = STATEMENTS["both"], STATEMENTS[kind]
    with link(database, DRIVERS[kind][1]) as (connection, _):
        composed = [psycopg.sql.SQL("commit")] if kind == "postgres" else []
        for statement in [*both["ends"], *own["ends"], b"commit", *composed]:
            with ended(), lock.fenced(connection, kind) as db:
                db.cursor().execute(insert(1))
                db.cursor().execute(query=statement)
        with lock.fenced(connection, kind) as db:
            for statement in both["stays"] + own["stays"]:
                db.cursor().execute(statement)
        for statement in both["reads"]:
            db.cursor().execute(statement)
        for statement in both["writes"]:
            with ended():
                db.cursor().execute(statement)
    assert database.written() == []


@each_driver
def test_the_program_reads_after_the_block(lock, database, kind, driver, pool):
    is_alchemy = driver in ("sqlalchemy", "orm")
    text = sqlalchemy.text if is_alchemy else str
    select = text("SELECT token FROM ledger")
    with link(database, driver) as (connection, _):
        with lock.fenced(connection, kind) as db:
            cursor = db if is_alchemy else db.cursor()
            cursor.execute(text(insert(1)))
            result = cursor.execute(select)
        rows = result if is_alchemy else cursor
        assert list(rows.fetchall()) == [(1,)] and (is_alchemy or rows.rowcount == 1)
        result = cursor.execute(select)
        assert list(result if is_alchemy else cursor) == [(1,)]
        if driver == "orm":
            db.refresh(row := db.query(Row).filter_by(token=1).one())
            assert db.get(Row, row.id) is db.scalar(sqlalchemy.select(Row))
        with ended():
            pool.submit(db.commit).result()
        db.commit()
        with lock.fenced(db, kind):
            cursor.execute(text(insert(2)))
            with ended():
                pool.submit(cursor.execute, text(insert(3))).result()
    assert database.written() == [1, 2]


@on_postgres
def test_psycopg2_has_a_stand_in_that_its_helpers_accept(lock, database, kind):
    with link(database, "psycopg2") as (connection, _):
        with lock.fenced(connection, kind) as db:
            cursor = db.cursor(cursor_factory=psycopg2.extras.RealDictCursor)
            composed = psycopg2.sql.Literal("é") + psycopg2.sql.Identifier("a")
            assert composed.as_string(db) == composed.as_string(cursor) == "'é'\"a\""
            psycopg2.extras.register_uuid(conn_or_curs=db)
            cursor.execute("SELECT %s AS id", [key := uuid.uuid4()])
            assert list(cursor) == [{"id": key}]
        for late in [cursor, db.cursor(), cursor.connection.cursor()]:
            with ended():
                late.execute(insert(1))


@on_postgres
def test_savepoints_and_copies_lead_only_to_stand_ins(lock, database, kind):
    with link(database, "psycopg-autocommit") as (connection, _):
        with lock.fenced(connection, kind) as db, db.transaction() as outer, db.transaction():
            with db.cursor().copy("COPY ledger (token) FROM STDIN") as copy:
                copy.write_row([0])
            raise psycopg.Rollback(outer)
        for late in [outer.connection, copy.connection, copy.cursor]:
            with ended():
                late.execute(insert(0))
    for driver, attribute in [("orm", "session"), ("sqlalchemy", "connection")]:
        with link(database, driver) as (connection, execute):
            with lock.fenced(connection, kind) as db:
                savepoint = db.begin_nested()
                execute(insert(1))
                savepoint.commit()
            with ended():
                getattr(savepoint, attribute).execute(sqlalchemy.text(insert(0)))
            with ended(), lock.fenced(connection, kind) as db:
                execute(insert(0))
                db.get_transaction().commit()
    assert database.written() == [1, 1]
