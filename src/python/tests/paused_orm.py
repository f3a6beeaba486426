"""Stops itself in an ORM's transaction, first before the fence's check and then after a write."""

import os
import signal
import sys
from pathlib import Path

import django.db.transaction

import ringfence
from databases import Database, link

kind, directory, driver = sys.argv[1:]


def pause(moment: str) -> None:
    print(moment)
    os.kill(os.getpid(), signal.SIGSTOP)


def late(statement: str) -> None:
    if "ringfence_fence(" in statement:
        pause("before the check")
    execute(statement)


with link(Database(kind, Path(directory)), driver) as (connection, execute):
    for target in [late, connection]:
        lock = ringfence.Client().lock(driver, ttl=1800).acquire()
        try:
            with (
                django.db.transaction.atomic(connection.alias)
                if driver == "django"
                else connection.begin()
            ):
                lock.fence(target, kind)
                execute("INSERT INTO ledger (token) VALUES (1)")
                pause("after the write")
        except Exception as error:
            print("refused" if getattr(error, "code", "") == "stale_token" else f"failed: {error}")
