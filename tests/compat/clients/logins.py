"""Clients that log in by themselves: their rule, and a trial with a whole fleet of them."""

import os
import time
from pathlib import Path

from drivers import Driver, Stage
from scenarios import BOTH, rule
from testbed import same, until
from testbed.members import Members

PASSWORDS = [f"paßwort {word} " for word in ("one", "two", "three", "four")]
# A fleet is back within this time after a new password.
RETURN_S = 60


def save(file: Path, password: str, encoding: str = "utf-8") -> None:
    """Replaces the file in one step, as a secret's mount does."""
    file.with_suffix(".new").write_bytes(f"{password}\r\n".encode(encoding))
    os.replace(file.with_suffix(".new"), file)


def change(members: Members, password: str) -> None:
    members.cli("user", "password", "app", "--password-file=-", given=password)


def begin(stage: Stage, members: Members) -> Path:
    """Starts the cluster and the drivers, and returns their password's file."""
    members.start()
    members.add_user("app", "--lock * --read * --write *")
    members.enforce_roles()
    change(members, PASSWORDS[0])
    file = stage.directory / "app.password"
    save(file, PASSWORDS[0], "utf-16")
    stage.connect(members, RINGFENCE_USER="app", RINGFENCE_PASSWORD_FILE=str(file))
    return file


@rule(28)
def new_password(stage: Stage) -> None:
    members = stage.cluster()
    file = begin(stage, members)

    def writes(one: Driver) -> None:
        same("the write's error", one.put("lock", one.name("keys/a")), "")
        one.expect("keys", "change")

    @stage.each
    def begins(one: Driver) -> None:
        one.hold(*BOTH)
        one.wait_behind_operator("waiter")
        one.send("watch", "keys")
        one.expect("keys", "snapshot")
        writes(one)

    save(file, PASSWORDS[1], "utf-8-sig")
    change(members, PASSWORDS[1])
    stage.each(writes)

    # This time the file is late.
    change(members, PASSWORDS[2])
    sent_before = members.proxy.heard.count(PASSWORDS[1].encode())

    @stage.each
    def names_the_cause(one: Driver) -> None:
        for _ in range(20):
            same("the write's error", "password is wrong" in one.put("lock", "key"), True)

    logins = members.proxy.heard.count(PASSWORDS[1].encode()) - sent_before
    same(f"{logins} logins are few enough", logins <= 5 * len(stage.commands), True)
    save(file, PASSWORDS[2])
    stage.each(writes)

    @stage.each
    def has_lost_nothing(one: Driver) -> None:
        one.still_holds(*BOTH)
        members.release(one.name("waiter"))
        same("the waiter's token", one.expect("waiter", "acquired"), one.tokens["waiter"])

    save(file, PASSWORDS[3])
    change(members, PASSWORDS[3])

    @stage.each
    def releases_as_its_first_call(one: Driver) -> None:
        for job in (*BOTH, "waiter"):
            one.send("finish", job)
            one.until_claims(job, 0)

    # Only the watch can notice the next change, and it is away meanwhile.
    members.proxy.cut()
    members.proxy.disconnect()
    save(file, PASSWORDS[0])
    change(members, PASSWORDS[0])
    members.proxy.heal()

    @stage.each
    def watches_on(one: Driver) -> None:
        members.api("PUT", f"kv/{one.name('keys/a')}")
        one.expect("keys", "change")

    stage.each(lambda one: same("the log has a password", "paßwort" in one.output(), False))


@rule(28)
def login_options(stage: Stage) -> None:
    members = stage.cluster()
    begin(stage, members)
    members.add_user("other", "--lock * --read *")
    file = stage.directory / "other.password"
    save(file, "a wrong password")

    def serve(one: Driver, job: str, path: object) -> None:
        one.send("serve", job, value="persist", user="other", password_file=str(path))

    @stage.each
    def waits_for_the_right_password(one: Driver) -> None:
        serve(one, "late", file)
        until("the status says why", lambda: "password is wrong" in one.status("late")[1])

    save(file, "first password")
    stage.each(lambda one: one.expect("late", "working"))

    latin = stage.directory / "latin.password"
    save(latin, PASSWORDS[0], "latin-1")
    empty = stage.directory / "empty.password"
    save(empty, "")
    mistakes = {"can't be read": "secret-as-path", "UTF-8": latin, "empty": empty, "regular": "/"}

    @stage.each
    def names_a_mistake_without_the_password(one: Driver) -> None:
        for words, path in mistakes.items():
            serve(one, "mistake", path)
            error = one.expect("mistake", "ended")
            same(f"`{error}` says why", words in error and "secret" not in error, True)


def crowd(stage: Stage, count: int) -> None:
    """Gives each of `count` clients a lock, and changes their password twice."""
    members = stage.cluster()
    members.proxy.addresses = members.endpoints.split(",")  # The proxy couldn't keep up.
    file = begin(stage, members)
    jobs = [f"client{number}" for number in range(count // len(stage.drivers))]
    for job in jobs:
        for one in stage.drivers:
            options = {"user": "app", "password_file": str(file)}
            one.send("serve", job, value="persist", ttl=10_000, **options)
            one.expect(job, "working")

    def all_return(what: str) -> None:
        begun = time.monotonic()
        # A read that was answered just before the change may be the next that a client reports.
        goals = [(one, job, one.count(job, "working") + 2) for one in stage.drivers for job in jobs]
        until(
            "all clients read again",
            lambda: all(one.count(job, "working") >= goal for one, job, goal in goals),
        )
        seconds = time.monotonic() - begun
        lost = sum(one.count(job, "stopped") for one, job, _ in goals)
        print(
            f"{what}: {len(goals)} clients have read twice after {seconds:.0f} s; {lost} lost locks"
        )
        same("they are back in time, and the lost locks", (seconds < RETURN_S, lost), (True, 0))

    save(file, PASSWORDS[1])
    change(members, PASSWORDS[1])
    all_return("the file changes first")
    change(members, PASSWORDS[2])
    time.sleep(15)
    save(file, PASSWORDS[2])
    all_return("the file changes 15 s late")
