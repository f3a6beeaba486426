"""Compares what holders know of their locks with `ringfence lock history`."""

import json
import os
import re
import shlex
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any, NamedTuple

from drivers import Driver, Stage
from scenarios import BOTH, TTL_S, rule
from testbed import same, until
from testbed.members import Members
from testbed.programs import Program

History = dict[int, dict[str, Any]]


class Term(NamedTuple):
    """A term as its candidate knows it. `is_lost` is None if the history may say either."""

    token: int
    process: int
    is_lost: bool | None


def history(members: Members, name: str) -> History:
    """Returns a lock's ended holds by their tokens."""
    holds = json.loads(members.cli("lock", "history", name, "--limit=100000"))["holds"]
    return {hold["token"]: hold for hold in holds if hold["ended"]}


def untruths(terms: list[Term], holds: History) -> list[str]:
    found = []
    for token, process, is_lost in terms:
        hold = holds.get(token)
        if hold is None:
            # The members keep only the last releases.
            if is_lost:
                found.append(f"the lost term {token} is missing")
        elif is_lost not in (None, hold["lost"]):
            known = "lost" if is_lost else "released"
            found.append(f"the {known} term {token} shows as `{hold['explanation']}`")
        elif not re.search(rf"(process|java) {process}\b", hold["session_owner"]):
            found.append(f"term {token} of process {process} names `{hold['session_owner']}`")
    return found


def check_the_checker() -> None:
    hold = {"session_owner": "job (process 77)", "explanation": ""}
    holds: History = {1: {**hold, "lost": True}, 2: {**hold, "lost": False}}
    wrong = [Term(1, 77, False), Term(2, 77, True), Term(3, 77, True), Term(1, 7, True)]
    same("the untruths that the checker finds", len(untruths(wrong, holds)), len(wrong))


@contextmanager
def kept_alive(members: Members, sessions: list[str]) -> Iterator[None]:
    """Renews sessions, so that their holders' closes don't race with their expiry."""
    done = threading.Event()

    def renew() -> None:
        while not done.is_set():
            for session in sessions:
                members.request(0, "POST", f"/v1/sessions/{session}/renew")
            done.wait(0.5)

    renewer = threading.Thread(target=renew)
    renewer.start()
    try:
        yield
    finally:
        done.set()
        renewer.join()


def owner(members: Members, name: str) -> Any:
    return until(f"`{name}` is held", lambda: members.api("GET", f"locks/{name}")["owners"])[0]


def expect_cause(members: Members, name: str, token: int, cause: str | None) -> None:
    hold = until(f"`{name}` has ended", lambda: history(members, name).get(token))
    same(f"the loss of `{name}`", (hold["lost"], hold["reason"]), (cause is not None, cause))


@rule(1)
def giving_up(stage: Stage) -> None:
    members = stage.begin()
    stage.each(lambda one: one.hold("kept"))
    stage.each(lambda one: one.hold(*BOTH, ttl=TTL_S * 1000))
    names = [one.name(job) for one in stage.drivers for job in BOTH]
    with kept_alive(members, [owner(members, name)["session"] for name in names]):
        members.proxy.hold_answers()

        @stage.each
        def lets_go(one: Driver) -> None:
            one.loses(*BOTH)
            for job in (*BOTH, "kept"):
                one.send("finish", job)
            one.expect("lock", "ended")

        members.proxy.pass_answers()

        @stage.each
        def says_why(one: Driver) -> None:
            for job, token in one.tokens.items():
                expect_cause(members, one.name(job), token, None if job == "kept" else "unrenewed")


def commands_give_up(stage: Stage) -> None:
    members = stage.cluster()
    members.start()
    cli = [os.environ["RINGFENCE_CLI"], "--timeout=60s", "--endpoints", *members.proxy.addresses]
    commands = {"lock": "lock run", "elect": "elect run --value=me", "once": "once"}

    def start(command: str, name: str, flags: str, work: str) -> Program:
        words = [*command.split(), name, *flags.split(), "--", "sh", "-c", work]
        program = Program(shlex.join(cli), words, stage.directory, members, f"{name}.log")
        stage.cleanups.callback(program.stop)
        return program

    for name in ("lock", "once"):
        for work, limit, cause in (("true", "1h", None), ("sleep 600", "100ms", "max-hold")):
            lock = f"{name}-{limit}"
            start(commands[name], lock, f"--ttl=1h --max-hold={limit}", work).ended()
            [token] = until(f"`{lock}` has ended", partial(history, members, lock))
            expect_cause(members, lock, token, cause)

    # After TERM, a quarter of this TTL is left to tell the cluster why the command gave up.
    work = "trap 'echo told to stop; exit' TERM; echo working; while :; do sleep 1; done"
    programs = [start(commands[one], one, "--ttl=24s --grace=1h", work) for one in commands]
    for program in programs:
        program.until("working")
    owners = {name: owner(members, name) for name in commands}
    with kept_alive(members, [claim["session"] for claim in owners.values()]):
        members.proxy.hold_answers()
        for program in programs:
            program.until("told to stop")
        members.proxy.pass_answers()
        for name, claim in owners.items():
            expect_cause(members, name, claim["token"], "unrenewed")
