"""Services in all five languages, which share one election and one periodic `once`.

The leader writes its token to a fenced table. Each period has two seconds. While the file in
FAILING exists, the leader's work and the job fail. TERM_TTL_S is the election's TTL. SIGTERM stops
a service. It prints these lines, with times in microseconds:

| Line | When |
|---|---|
| leads TOKEN BEFORE AFTER | A leadership check has passed between these times |
| runs PERIOD TOKEN BEFORE AFTER | The same, for a check of the job's lock |
| done PERIOD RAN TIME | `once` has returned true or false |
| lost TOKEN | The candidate has lost this term before it released it |
"""

import itertools
import os
import random
import re
import signal
import subprocess
import time
from collections import Counter
from functools import partial

import builds
import losses
import periods
from drivers import Stage
from sql import Database
from testbed import PATIENCE_S, same, until
from testbed.members import Members
from testbed.proxy import Proxy

CLIENTS = ["go", "java", "python", "node", "rust"]
FAULTS = list(itertools.product(["kill", "pause", "cut"], ["candidate", "member"]))
SERVICE_FAULTS = [("deploy", "candidate"), ("fail", "jobs"), ("kill", "cluster")]
FAULTS += [("drop", "candidate"), *SERVICE_FAULTS]
# No lease of the second length runs out, so each release under it succeeds.
TTL_S, LONG_TTL_S = 3, 1800
# A JVM that has run its shutdown hooks still reports the signal.
CLEAN_EXITS = {"java": 128 + signal.SIGTERM}


def now() -> int:
    return time.time_ns() // 1000


class Candidate:
    def __init__(self, client: str, stage: Stage, members: Members, database: Database) -> None:
        self.client = client
        kind = [database.kind] if client == "go" else []
        self.command = [*builds.CANDIDATES[client](), *kind, database.addresses[client]]
        self.log = stage.directory / f"{client}-{database.kind}.log"
        self.proxy = Proxy(members.ports)
        self.environment = members.environment | {
            "RINGFENCE_ENDPOINTS": ",".join(self.proxy.addresses),
            "FAILING": str(stage.directory / "failing"),
        }
        self.ttl_s = TTL_S
        # When the operator first asked to release each token by force.
        self.deposed: dict[int, int] = {}
        # Where each process's lines begin in the log, its id, and its TTL.
        self.lives: list[tuple[int, int, int]] = []
        self.start()
        stage.cleanups.callback(self.proxy.close)
        stage.cleanups.callback(self.kill)

    def start(self) -> None:
        self.started = now()
        environment = self.environment | {"TERM_TTL_S": str(self.ttl_s)}
        with self.log.open("a") as log:
            begin = log.tell()
            self.process = subprocess.Popen(self.command, env=environment, stdout=log, stderr=log)
        self.lives.append((begin, self.process.pid, self.ttl_s))

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def until(self, pattern: str) -> None:
        until(f"{self.log} has `{pattern}`", lambda: re.search(pattern, self.log.read_text()))

    def checks(self) -> list[tuple[int, ...]]:
        lines = self.lines(r"leads (\d+) (\d{16}) (\d{16})")
        return [tuple(map(int, line)) for line in lines]

    def depose(self, members: Members, token: int) -> None:
        self.deposed.setdefault(token, now())
        # The term may have ended by itself.
        members.request(0, "DELETE", f"/v1/locks/boss?token={token}")

    def leased_checks(self) -> list[tuple[int, ...]]:
        """A forced release doesn't wait for the lease, so the successor may hear of it first."""
        return [one for one in self.checks() if one[1] < self.deposed.get(one[0], float("inf"))]

    def lines(self, pattern: str) -> list[tuple[str, ...]]:
        return re.findall(f"^{pattern}$", self.log.read_text(), re.MULTILINE)

    def terms(self) -> list[losses.Term]:
        terms, log = [], self.log.read_bytes()
        for begin, process, ttl_s in reversed(self.lives):
            led = set(re.findall(rb"^leads (\d+) ", log[begin:], re.MULTILINE))
            lost = set(re.findall(rb"^lost (\d+)\n", log[begin:], re.MULTILINE))
            otherwise = False if ttl_s == LONG_TTL_S else None
            terms += [losses.Term(int(token), process, True) for token in lost]
            terms += [losses.Term(int(token), process, otherwise) for token in led - lost]
            log = log[:begin]
        return terms

    def tokens(self, *, is_lost: bool | None) -> set[int]:
        return {term.token for term in self.terms() if term.is_lost is is_lost}

    def steps(self) -> list[periods.Step]:
        lines = self.lines(r"runs (\d+) (\d+) (\d{16}) (\d{16})")
        return [periods.Step(*map(int, line)) for line in lines]

    def results(self) -> list[periods.Result]:
        lines = self.lines(r"done (\d+) (true|false) (\d{16})")
        return [periods.Result(int(period), ran == "true", int(at)) for period, ran, at in lines]

    def until_once_returns(self, after: int) -> None:
        until(f"{self.client} calls `once`", lambda: any(one.at > after for one in self.results()))

    def suffer(self, fault: str, seconds: float) -> None:
        if fault == "kill":
            self.kill()
            self.start()
        elif fault == "deploy":
            self.until_once_returns(self.started)  # By then it handles the signal.
            self.process.terminate()
            code = self.process.wait(PATIENCE_S)
            same(f"the exit code of {self.client}", code, CLEAN_EXITS.get(self.client, 0))
            self.start()
        elif fault == "pause":
            self.process.send_signal(signal.SIGSTOP)
        elif fault == "drop":
            self.proxy.hold_answers()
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


def until_all_campaign(members: Members, candidates: dict[str, Candidate]) -> None:
    missing = set(candidates)

    def has_seen_all() -> bool:
        exited = [name for name, one in candidates.items() if one.process.poll() is not None]
        same("the services that have exited", exited, [])
        lock = members.api("GET", "locks/boss")
        missing.difference_update(claim["value"] for claim in lock["owners"] + lock["waiters"])
        return not missing

    until("all campaign", has_seen_all)


def until_each_has_led(members: Members, candidates: dict[str, Candidate]) -> None:
    """Deposes one leader after another. A candidate campaigns only after its work has stopped."""
    begun, waiting = now(), set(candidates)

    def depose() -> bool:
        for owner in members.api("GET", "locks/boss")["owners"]:
            if any(check[1] > begun for check in candidates[owner["value"]].checks()[-1:]):
                waiting.discard(owner["value"])
                candidates[owner["value"]].depose(members, owner["token"])
        return not waiting

    until("each candidate has led", depose)
    until_all_campaign(members, candidates)
    for candidate in candidates.values():
        candidate.until_once_returns(begun)


def until_each_gives_up(members: Members, candidates: dict[str, Candidate]) -> None:
    """Drops each leader's answers, until it has lost a term that the cluster would have kept."""
    harmed: dict[str, set[int]] = {name: set() for name in candidates}

    def harm(name: str, token: int, session: str) -> None:
        with losses.kept_alive(members, [session]):
            # A leader resigns in time if its nested lock runs out first. In a pause, both run out.
            candidates[name].suffer("pause" if harmed[name] else "drop", TTL_S + 0.2)
            until(f"{name} lets go", lambda: token not in members.queue("boss"))
        harmed[name].add(token)

    def have_given_up() -> bool:
        holds = losses.history(members, "boss")
        closed = {token for token in holds if holds[token]["ended"] not in ("expired", "forced")}
        lost = {name: one.tokens(is_lost=True) for name, one in candidates.items()}
        waiting = [name for name in candidates if not harmed[name] & closed & lost[name]]
        owner = losses.owner(members, "boss")
        if owner["value"] not in waiting:
            candidates[owner["value"]].depose(members, owner["token"])
        elif owner["token"] in candidates[owner["value"]].tokens(is_lost=None):
            harm(owner["value"], owner["token"], owner["session"])
        return not waiting

    until("each has given a term up", have_given_up, patience_s=PATIENCE_S * len(candidates))


def until_each_resigns(stage: Stage, members: Members, candidates: dict[str, Candidate]) -> None:
    """A short lease can run out during any release, so only long ones give certain releases."""
    for candidate in candidates.values():
        candidate.kill()
    (stage.directory / "failing").touch()
    for candidate in candidates.values():
        candidate.ttl_s = LONG_TTL_S
        candidate.start()

    def have_resigned() -> bool:
        ended = set(losses.history(members, "boss"))
        return all(one.tokens(is_lost=False) & ended for one in candidates.values())

    until("each candidate has resigned", have_resigned, pause_s=0.5)
    for candidate in candidates.values():
        candidate.kill()


def fail_jobs(stage: Stage, candidates: dict[str, Candidate], seconds: float) -> None:
    (stage.directory / "failing").touch()
    time.sleep(seconds)
    for candidate in candidates.values():
        candidate.until("the work failed")
        candidate.until("the job failed")
    (stage.directory / "failing").unlink()


def compete(stage: Stage, seconds: int, clients: list[str]) -> None:
    """Causes each kind of fault at least once. RINGFENCE_SEED picks other targets and lengths."""
    same("the checker's verdict on an overlap", overlaps([(1, 1, 2), (2, 3, 4), (1, 5, 6)]), [1])
    periods.check_the_checker()
    losses.check_the_checker()
    database, members = Database("postgres", stage), stage.cluster(3)
    database.install_fence()
    peers = [Proxy([int(address.split(":")[1])]) for address in members.peers]
    for peer in peers:
        stage.cleanups.callback(peer.close)
    members.peer_addresses = [peer.addresses[0] for peer in peers]
    members.start()
    members.proxy.cut()  # Each candidate has only its own proxy.
    candidates = {one: Candidate(one, stage, members, database) for one in clients}
    chance = random.Random(int(os.environ.get("RINGFENCE_SEED", "1")))
    faults: Counter[str] = Counter()
    end = time.monotonic() + seconds
    for fault, target in itertools.cycle(FAULTS):
        # Otherwise a later restart could hide a dead campaign.
        until_all_campaign(members, candidates)
        until_written(database)
        same("the members' exit codes", {one.poll() for one in members.processes.values()}, {None})
        if len(faults) == len(FAULTS) and time.monotonic() > end:
            break
        faults[f"{fault} {target}"] += 1
        hits_leader, length = chance.random() < 0.8, chance.uniform(1.5, 6)
        if not seconds and (fault, target) in SERVICE_FAULTS:
            length = 1.5
        if target == "member":
            member = members.leader() if hits_leader else chance.choice(members.all)
            harm_member(members, member, peers[member], fault, length)
        elif target == "cluster":
            members.stop()
            time.sleep(length * 2)
            members.start()
        elif target == "jobs":
            fail_jobs(stage, candidates, length)
        else:
            owners = until("one leads", lambda: members.api("GET", "locks/boss")["owners"])
            name = owners[0]["value"] if hits_leader else chance.choice(list(candidates))
            candidates[name].suffer(fault, length)
    until_each_has_led(members, candidates)
    until_each_gives_up(members, candidates)
    until_each_resigns(stage, members, candidates)
    print(f"faults {dict(faults)}")
    judge_terms(candidates, database)
    judge_periods(candidates)
    judge_history(candidates, losses.history(members, "boss"))


def judge_history(candidates: dict[str, Candidate], holds: losses.History) -> None:
    terms = [term for one in candidates.values() for term in one.terms()]
    same("the history's untruths", losses.untruths(terms, holds), [])
    for name, one in candidates.items():
        lost = [holds[token] for token in one.tokens(is_lost=True)]
        same(f"{name} gave a term up", "unrenewed" in [hold["reason"] for hold in lost], True)
        others = [hold["holder"] for hold in lost if f'value "{name}"' not in hold["holder"]]
        same(f"the holders that lack the value of {name}", others, [])
        released, unsure = len(one.tokens(is_lost=False)), len(one.tokens(is_lost=None))
        ends = dict(Counter(hold["ended"] for hold in lost))
        print(f"{name} lost {ends}, and released {released}; {unsure} may be either")


def judge_periods(candidates: dict[str, Candidate]) -> None:
    steps = sorted(step for one in candidates.values() for step in one.steps())
    results = [result for one in candidates.values() for result in one.results()]
    same("jobs were recorded", bool(steps), True)
    same("the finished periods that ran again", periods.repeated(steps, results), [])
    for period, own in itertools.groupby(steps, lambda step: step.period):
        same(f"the overlaps in period {period}", overlaps([step[1:] for step in own]), [])
    runs = {name: sum(result.ran for result in one.results()) for name, one in candidates.items()}
    print(f"finished periods {runs}; {len({step.token for step in steps})} attempts")


def judge_terms(candidates: dict[str, Candidate], database: Database) -> None:
    checks = {name: candidate.leased_checks() for name, candidate in candidates.items()}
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
    print(f"terms {terms}; {len(everyone)} checks; {len(tokens)} rows")


def has_said_stale(members: Members, candidate: Candidate) -> bool:
    holds = losses.history(members, "boss")
    lost = candidate.tokens(is_lost=True) & set(holds)
    return any(holds[token]["reason"] == "stale-token" for token in lost)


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
            until(f"{client} says why it gave up", partial(has_said_stale, members, candidate))
            candidate.kill()
            same("the rows of a stale token", database.rows(), 0)
            database.ask(f"DROP TABLE ringfence_fences; DROP {routine} ringfence_fence")
