"""Takes three of a manual's importers through stale logins, a database's faults and a deploy.

The programs are the ones that the pages print. Their batch is a function in PostgreSQL, so the
database records which instance works, and can make a batch last.
"""

import functools
import itertools
import os
import signal
import subprocess
import time
from collections.abc import Callable
from typing import TypeVar

import builds
import rust_manual
from drivers import Stage
from libraries import save_examples
from losses import expect_cause
from sql import Database
from testbed import PATIENCE_S, output, same, until
from testbed.proxy import Proxy

T = TypeVar("T")

SCHEMA = """
CREATE TABLE batches (id SERIAL, instance int, token bigint);
-- While this table has a row, only the instances that it names can finish a batch.
CREATE TABLE finishing (instance int);
CREATE FUNCTION import_batch() RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    caller int := substring(session_user FROM '[0-9]+');
    batch int;
BEGIN
    WHILE (SELECT bool_and(instance <> caller) FROM finishing) LOOP
        PERFORM pg_sleep(0.1);
    END LOOP;
    INSERT INTO batches (instance, token) SELECT caller, token FROM ringfence_fences
        RETURNING id INTO batch;
    RETURN batch;
END $$;
"""
INSTANCES = 3
# Longer than the TTL, the clients' timeout, and any default grace at a shutdown.
LONG_BATCH_S = 12
# The JVM reports the signal even after a clean stop.
CLEAN_EXITS = {"java": 128 + signal.SIGTERM}


@functools.cache
def importer(client: str) -> list[str]:
    if client == "rust":
        return [str(rust_manual.build()["importer"])]
    if client == "node":
        return ["node", str(builds.packages() / "node/application/dist/importer.mjs")]
    place = builds.WORK / f"importer-{client}"
    save_examples(client, place)
    if client == "python":
        return builds.python(str(place / "importer.py"))
    if client == "java":
        class_path = builds.javac(builds.java_library(), place / "classes", place / "Importer.java")
        return ["java", *builds.QUICK_JVM, "-cp", class_path, "Importer"]
    source = place / "importer/main.go"
    output("go", "build", "-o", place / "program", source, cwd=builds.HERE / "go")
    return [str(place / "program")]


class Fleet:
    def __init__(self, stage: Stage, client: str) -> None:
        self.stage, self.client = stage, client
        self.members = stage.cluster()
        self.members.start()
        self.members.add_user("app", "--lock * --read * --write *")
        self.members.enforce_roles()
        self.login = self.members.login("app")
        self.database = Database("postgres", stage)
        self.database.install_fence()
        self.database.ask(SCHEMA)
        self.numbers = itertools.count(1)
        self.instances: dict[int, subprocess.Popen[bytes]] = {}
        # Each instance reaches the database through its own.
        self.proxies: dict[int, Proxy] = {}

    def start_instance(self) -> None:
        number = next(self.numbers)
        self.database.ask(f"CREATE ROLE importer{number} LOGIN SUPERUSER")
        proxy = self.proxies[number] = Proxy([self.database.port])
        self.stage.cleanups.callback(proxy.close)
        direct = f"127.0.0.1:{self.database.port}"
        url = self.database.addresses[self.client].replace(direct, proxy.addresses[0])
        variables = self.members.environment | {
            "RINGFENCE_ENDPOINTS": self.members.endpoints,
            "RINGFENCE_CREDENTIALS": str(self.login),
            "DATABASE_URL": url.replace("user=postgres", f"user=importer{number}"),
        }
        with (self.stage.directory / f"importer{number}.log").open("w") as log:
            process = subprocess.Popen(importer(self.client), env=variables, stdout=log, stderr=log)
        self.stage.cleanups.callback(self.stage.cleanups.enter_context(process).kill)
        self.instances[number] = process

    def until(self, what: str, probe: Callable[[], T]) -> T:
        """Waits, and fails as soon as an instance has ended by itself."""

        def checked() -> T:
            codes = {number: process.poll() for number, process in self.instances.items()}
            same(f"the exit codes while waiting until {what}", codes, dict.fromkeys(codes))
            return probe()

        return until(what, checked, pause_s=0.3)

    def claims(self) -> list[int]:
        return self.members.queue("importer")

    def cursor(self) -> int:
        return int(self.members.api("GET", "kv/importer/cursor")["value"])

    def latest(self, column: str, count: int = 1, after: int = 0) -> list[int]:
        rows = f"FROM batches WHERE id > {after} ORDER BY id DESC LIMIT {count}"
        return self.database.ask(f"SELECT {column} {rows}")

    def until_one_works(self) -> int:
        """Returns the instance that has imported and saved three new batches in one term."""
        before = max(self.latest("id"), default=0)

        def is_steady() -> bool:
            claims = self.claims()
            return len(claims) == INSTANCES and self.latest("token", 4, before) == claims[:1] * 4

        self.until("one instance works, and the others wait", is_steady)
        same("the cursor is saved", self.cursor() >= before + 3, True)
        tokens = self.database.ask("SELECT token FROM batches ORDER BY id")
        same("the batches' tokens never fall", tokens, sorted(tokens))
        return self.latest("instance")[0]

    def renew_late(self, spoil: Callable[[], object], password: str) -> None:
        term = self.claims()[0]
        spoil()
        self.until("the refused login has ended the term", lambda: term not in self.claims())
        time.sleep(2)
        self.members.login("app", password)

    def expire_token(self) -> None:
        words = ["login", "app", self.members.password("first password"), "--for=1s", "--out"]
        self.renew_late(lambda: self.members.cli(*words, self.login), "first password")

    def change_password(self) -> None:
        words = ["user", "password", "app", self.members.password("second password")]
        self.renew_late(lambda: self.members.cli(*words), "second password")

    def restart_database(self) -> None:
        terms = set(self.claims())
        self.database.stop()
        self.until("each instance has led and failed", lambda: terms.isdisjoint(self.claims()))
        self.database.start()

    def hold_batch(self) -> tuple[int, int]:
        """Makes the next batch last, and returns its instance and that one's token."""
        self.database.ask("INSERT INTO finishing VALUES (0)")
        sleeper = (
            "SELECT substring(usename FROM '[0-9]+') FROM pg_stat_activity"
            " WHERE wait_event = 'PgSleep'"
        )
        # Between two of its sleeps, a batch doesn't show.
        [leader] = self.until("a long batch runs", lambda: self.database.ask(sleeper))
        return leader, self.claims()[0]

    def silence_before_a_commit(self) -> None:
        leader, term = self.hold_batch()
        proxy = self.proxies[leader]
        proxy.cut()
        proxy.pass_answers()
        self.database.ask("DELETE FROM finishing")
        uncommitted = "SELECT pid FROM pg_stat_activity WHERE state = 'idle in transaction'"
        self.until("the batch waits for its commit", lambda: self.database.ask(uncommitted))
        time.sleep(1)  # The batch's answer passes, but not the end of the connection.
        proxy.hold_answers()
        self.outlast_silence(proxy, term)

    def silence_at_any_moment(self) -> None:
        proxy, term = self.proxies[self.latest("instance")[0]], self.claims()[0]
        proxy.cut()
        self.outlast_silence(proxy, term)

    def outlast_silence(self, proxy: Proxy, term: int) -> None:
        """Waits for a successor's batch, and only then delivers what the former leader has sent."""
        self.until("another instance works", lambda: self.latest("token")[0] > term)
        expect_cause(self.members, "importer", term, "max-idle")
        batches = f"SELECT id FROM batches WHERE token = {term} ORDER BY id"
        before = self.database.ask(batches)
        proxy.heal()
        self.until_one_works()
        same("the former leader's batches", self.database.ask(batches), before)

    def deploy(self) -> None:
        """Replaces every instance, the leader first, while that one is in the middle of a batch."""
        leader, term = self.hold_batch()
        self.instances[leader].terminate()
        for standby in [number for number in self.instances if number != leader]:
            self.instances[standby].terminate()
            self.expect_clean_exit(standby)
        for _ in range(INSTANCES):
            self.start_instance()
        time.sleep(LONG_BATCH_S)
        self.until("the new instances wait", lambda: len(self.claims()) > INSTANCES)
        same("the leader during its last batch", self.claims()[0], term)

        # The successor's first batch waits, so the cursor can only be the old leader's.
        [before] = self.latest("id")
        self.database.ask(f"INSERT INTO finishing VALUES ({leader})")
        self.expect_clean_exit(leader)
        same("the batches since the signal", self.latest("instance", 2, before), [leader])
        same("the cursor of the last batch", [self.cursor()], self.latest("id"))
        self.until("the old leader has resigned", lambda: term not in self.claims())
        self.database.ask("DELETE FROM finishing")

    def expect_clean_exit(self, number: int) -> None:
        code = self.instances.pop(number).wait(PATIENCE_S)
        same(f"the exit code of instance {number}", code, CLEAN_EXITS.get(self.client, os.EX_OK))


def trial(stage: Stage, client: str) -> None:
    fleet = Fleet(stage, client)
    for _ in range(INSTANCES):
        fleet.start_instance()
    fleet.until_one_works()
    events = (
        fleet.expire_token,
        fleet.change_password,
        fleet.restart_database,
        fleet.silence_before_a_commit,
        fleet.silence_at_any_moment,
        fleet.deploy,
    )
    with (stage.directory / "events.log").open("w", buffering=1) as log:
        for event in events:
            print(f"{time.strftime('%T')} {event.__name__}", file=log)
            event()
            print(f"{time.strftime('%T')} instance {fleet.until_one_works()} works", file=log)
