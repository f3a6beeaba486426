"""Candidates in Go, Java and Python, which write their tokens to a fenced table while they lead.

For each leadership check that passes, a candidate prints its token and the times around the check.
"""

import itertools
import os
import random
import re
import signal
import subprocess
import time
from collections import Counter

import builds
from drivers import Stage, same
from members import Members, until
from proxy import Proxy
from sql import Database

CLIENTS = ["go", "java", "python"]
FAULTS = list(itertools.product(["kill", "pause", "cut"], ["candidate", "member"]))


class Candidate:
    def __init__(self, client: str, stage: Stage, members: Members, database: Database) -> None:
        if client == "go":
            program = [*builds.go("candidate"), database.kind]
        else:
            program = (
                builds.java("Candidate") if client == "java" else builds.python("candidate.py")
            )
        self.command = [*program, database.addresses[client]]
        self.log = stage.directory / f"{client}-{database.kind}.log"
        self.proxy = Proxy(members.ports)
        self.environment = members.environment | {
            "RINGFENCE_ENDPOINTS": ",".join(self.proxy.addresses)
        }
        self.start()
        stage.cleanups.callback(self.proxy.close)
        stage.cleanups.callback(self.kill)

    def start(self) -> None:
        with self.log.open("a") as log:
            self.process = subprocess.Popen(
                self.command, env=self.environment, stdout=log, stderr=log
            )

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def until(self, pattern: str) -> None:
        until(f"{self.log} has `{pattern}`", lambda: re.search(pattern, self.log.read_text()))

    def checks(self) -> list[tuple[int, ...]]:
        lines = re.findall(r"^leads (\d+) (\d{16}) (\d{16})$", self.log.read_text(), re.MULTILINE)
        return [tuple(map(int, line)) for line in lines]

    def suffer(self, fault: str, seconds: float) -> None:
        if fault == "kill":
            self.kill()
            self.start()
        elif fault == "pause":
            self.process.send_signal(signal.SIGSTOP)
        else:
            self.proxy.cut()
        time.sleep(seconds)
        self.process.send_signal(signal.SIGCONT)
        self.proxy.heal()


def overlaps(checks: list[tuple[int, ...]]) -> list[int]:
    """Returns the tokens that passed a check after a higher token had passed one."""
    late, successor_at = set(), float("inf")
    for token, group in itertools.groupby(sorted(checks, reverse=True), lambda check: check[0]):
        _, befores, afters = zip(*group, strict=True)
        if max(befores) > successor_at:
            late.add(token)
        successor_at = min(successor_at, *afters)
    return sorted(late)


def harm_member(members: Members, member: int, peer: Proxy, fault: str, seconds: float) -> None:
    if fault == "kill":
        members.stop(member)
        time.sleep(seconds)
        members.start(member)
    elif fault == "pause":
        members.hang(member, seconds)
    else:
        # The other members can't reach it, while its clients still can.
        peer.cut()
        time.sleep(seconds)
        peer.heal()


def until_written(database: Database) -> None:
    rows = database.rows()
    # One row may come from a transaction that began before the fault.
    until("a leader writes again", lambda: database.rows() > rows + 1)


def compete(stage: Stage, seconds: int, clients: list[str]) -> None:
    """Causes each kind of fault at least once. RINGFENCE_SEED picks other targets and lengths."""
    same("the checker's verdict on an overlap", overlaps([(1, 1, 2), (2, 3, 4), (1, 5, 6)]), [1])
    database, members = Database("postgres", stage), stage.cluster(3)
    database.install_fence()
    peers = [Proxy([int(address.split(":")[1])]) for address in members.peers]
    for peer in peers:
        stage.cleanups.callback(peer.close)
    members.peer_addresses = [peer.addresses[0] for peer in peers]
    members.start()
    members.proxy.cut()  # Each candidate has only its own proxy.
    candidates = {one: Candidate(one, stage, members, database) for one in clients}
    until("all campaign", lambda: len(members.queue("boss")) >= len(candidates))
    chance = random.Random(int(os.environ.get("RINGFENCE_SEED", "1")))
    faults: Counter[str] = Counter()
    end = time.monotonic() + seconds
    for fault, target in itertools.cycle(FAULTS):
        until_written(database)
        same("the exit codes", {one.process.poll() for one in candidates.values()}, {None})
        same("the members' exit codes", {one.poll() for one in members.processes.values()}, {None})
        if len(faults) == len(FAULTS) and time.monotonic() > end:
            break
        faults[f"{fault} {target}"] += 1
        hits_leader, length = chance.random() < 0.8, chance.uniform(1.5, 6)
        if target == "member":
            member = members.leader() if hits_leader else chance.choice(members.all)
            harm_member(members, member, peers[member], fault, length)
        else:
            owners = until("one leads", lambda: members.api("GET", "locks/boss")["owners"])
            name = owners[0]["value"] if hits_leader else chance.choice(list(candidates))
            candidates[name].suffer(fault, length)

    checks = {name: candidate.checks() for name, candidate in candidates.items()}
    everyone, tokens = list(itertools.chain(*checks.values())), database.tokens()
    same("checks were recorded", bool(everyone), True)
    same("the tokens that overlapped a successor", overlaps(everyone), [])
    same(
        "the tokens that fell",
        [pair for pair in itertools.pairwise(tokens) if pair[0] > pair[1]],
        [],
    )
    terms = {name: len({check[0] for check in own}) for name, own in checks.items()}
    same("the terms of all", sum(terms.values()), len({check[0] for check in everyone}))
    print(f"faults {dict(faults)}; terms {terms}; {len(everyone)} checks; {len(tokens)} rows")


def fence(stage: Stage, clients: list[str]) -> None:
    """A leader writes nothing without the routine, or once the database has seen a higher token."""
    members = stage.cluster()
    members.start()
    for kind, routine in (("postgres", "FUNCTION"), ("mysql", "PROCEDURE")):
        database = Database(kind, stage)
        for client in clients:
            candidate = Candidate(client, stage, members, database)
            candidate.until("ringfence fence sql")
            same("the rows without a fence", database.rows(), 0)
            database.install_fence()
            until_written(database)
            database.ask("UPDATE ringfence_fences SET token = 999999999; DELETE FROM ledger")
            candidate.until("was lost.*stale token")
            candidate.kill()
            same("the rows of a stale token", database.rows(), 0)
            database.ask(f"DROP TABLE ringfence_fences; DROP {routine} ringfence_fence")
