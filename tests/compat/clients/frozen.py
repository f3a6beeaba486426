"""A frozen leader closes no connection, so a client must ask the others to find its successor."""

import re
import signal
import statistics
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from functools import partial
from http.client import HTTPConnection

from drivers import Driver, Stage
from scenarios import rule
from testbed import PATIENCE_S, Failed, reserve_port, same, until
from testbed.members import Members

# No client's health check or attempt times out within a second, so neither causes a question.
SILENCE_S = 0.7
SILENCES = 8
# A younger wait may cause questions because it is slow.
YOUNG_S = 3
# Each silence causes one for each follower. An idle client may also refresh its list of members.
QUESTIONS_MIN = 4
MEMBER_LISTS = re.compile(
    r'^ringfence_requests_total\{.*method="[^"]*members".* (\d+)$', re.I | re.M
)


@contextmanager
def frozen(members: Members, member: int) -> Iterator[None]:
    members.processes[member].send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        members.processes[member].send_signal(signal.SIGCONT)


def questions(metrics_ports: list[int]) -> int:
    """Counts the requests for the member list that these members have answered."""
    pages = ""
    for port in metrics_ports:
        with closing(HTTPConnection("127.0.0.1", port, timeout=PATIENCE_S)) as connection:
            connection.request("GET", "/metrics")
            pages += connection.getresponse().read().decode()
    return sum(map(int, MEMBER_LISTS.findall(pages)))


def release(one: Driver, job: str) -> None:
    one.send("finish", job)
    same("the lock's error", one.expect(job, "ended"), "")


def questions_in_a_silence(
    members: Members, metrics_ports: list[int], meanwhile: Callable[[], object]
) -> int:
    leader = members.leader()
    followers = metrics_ports[:leader] + metrics_ports[leader + 1 :]
    before = questions(followers)
    with frozen(members, leader):
        meanwhile()
        time.sleep(SILENCE_S)
    # The followers count a fresh read only when it has ended, which takes the leader.
    for member in members.all:
        members.until_caught_up(member)
    return questions(followers) - before


def questions_for_a_call(one: Driver, metrics_ports: list[int]) -> int:
    asked = questions_in_a_silence(one.members, metrics_ports, partial(one.send, "lock", "slow"))
    one.expect("slow", "acquired")
    release(one, "slow")
    return asked


def begin_with_metrics(stage: Stage) -> tuple[Members, list[int]]:
    members = stage.cluster(3)
    ports = [reserve_port(stage.cleanups) for _ in members.all]
    members.own_flags = [[f"--metrics-listen=127.0.0.1:{port}"] for port in ports]
    members.start()
    stage.connect(members)
    return members, ports


@rule(25)
def late_heartbeat(stage: Stage) -> None:
    """A long wait has only the heartbeats to notice a silence that is shorter than a ping's."""
    members, ports = begin_with_metrics(stage)
    turn = threading.Lock()

    def asks_both_followers() -> bool:
        time.sleep(SILENCE_S)
        return questions_in_a_silence(members, ports, lambda: time.sleep(0.15)) >= 2

    @stage.each
    def asks(one: Driver) -> None:
        with turn:
            one.wait_behind_operator("wait")
            time.sleep(YOUNG_S)
            until("the waiter asks the others", asks_both_followers)
            members.release(one.name("wait"))
            same("the token", one.expect("wait", "acquired"), one.tokens["wait"])
            release(one, "wait")


@rule(25)
def frozen_leader(stage: Stage) -> None:
    members, ports = begin_with_metrics(stage)
    stage.each(lambda one: one.hold("first"))
    stage.each(lambda one: release(one, "first"))
    # The members count all clients' questions together, so the clients take turns.
    asked = {
        one: sum(questions_for_a_call(one, ports) for _ in range(SILENCES)) for one in stage.drivers
    }

    @stage.each
    def has_asked(one: Driver) -> None:
        same(f"{asked[one]} questions are enough", asked[one] >= QUESTIONS_MIN, True)
        one.hold("held")
        one.send("watch", "key")
        one.expect("key", "snapshot")

    with frozen(members, members.leader()):

        @stage.each
        def moves(one: Driver) -> None:
            one.send("lock", "new")
            same("the write's error", one.put("held", one.name("key")), "")
            one.tokens["new"] = one.expect("new", "acquired")
            one.expect("key", "change")

    @stage.each
    def has_one_effect(one: Driver) -> None:
        for member in members.all:
            members.until_caught_up(member)
        one.still_holds("held", "new")
        same("the key's version", members.api("GET", f"kv/{one.name('key')}")["version"], 1)


def write_plainly(members: Members, member: int) -> None:
    same("the plain write's status", members.request(member, "PUT", "/v1/kv/plain")[0], 200)


def write_fenced(one: Driver) -> None:
    same("the write's error", one.put("held", one.name("key")), "")


def ends_at(call: Callable[[], None]) -> float:
    call()
    return time.monotonic()


def measure(stage: Stage, times: int) -> None:
    """Prints how much later than a plain write at a follower each client's calls end."""
    members = stage.cluster(3)
    members.proxy.addresses = members.endpoints.split(",")  # Clients reach the members directly.
    members.flags = []
    members.start()
    stage.connect(members)
    stage.each(lambda one: one.hold("held"))
    plain_ms: list[float] = []
    behind_ms: dict[str, list[float]] = defaultdict(list)
    for number in range(times):
        # Each client then knows the leader, as one does that is in use.
        stage.each(write_fenced)
        time.sleep(2)
        stage.each(write_fenced)
        leader, job = members.leader(), f"lock{number}"
        calls: dict[str, Callable[[], None]] = {}
        for one in stage.drivers:
            calls[f"{one.client}, lock"] = partial(one.hold, job)
            calls[f"{one.client}, put"] = partial(write_fenced, one)
        with frozen(members, leader), ThreadPoolExecutor(len(calls) + 1) as pool:
            begun = time.monotonic()
            plain = pool.submit(ends_at, partial(write_plainly, members, (leader + 1) % 3))
            for name, end in zip(calls, pool.map(ends_at, calls.values()), strict=True):
                behind_ms[name].append(1000 * (end - plain.result()))
            plain_ms.append(1000 * (plain.result() - begun))
        members.until_caught_up(leader)
        for one in stage.drivers:
            release(one, job)
    if stage.failures:
        raise Failed("a client has failed")
    print(f"Milliseconds in {times} failovers: the median, the least and the most")
    for name, all_ms in {"a plain write": plain_ms, **behind_ms}.items():
        figures = f"{statistics.median(all_ms):5.0f} {min(all_ms):5.0f} {max(all_ms):5.0f}"
        print(f"{name:14} {figures}{' later' * (name in behind_ms)}")
