"""Takes the leader away again and again, while callers at the other members retry nothing."""

from __future__ import annotations

import base64
import http.client
import itertools
import json
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from statistics import median
from threading import Event, Thread
from typing import Any, NamedTuple

from callers import CALLERS, IMPATIENT
from clusters import Cluster
from sweep import Caller, until_answered
from testbed import same, until
from wire import TIMEOUT_S

REST_S = 0.02


@contextmanager
def killed(cluster: Cluster, member: int) -> Iterator[None]:
    cluster.servers.stop(member)
    yield
    cluster.launch(member)


LOSSES: dict[str, Callable[[Cluster, int], AbstractContextManager[None]]] = {
    "Killed": killed,
    "Cut off": Cluster.cut_off,
    "Frozen": lambda cluster, member: cluster.paused([member]),
}


def encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def call(port: int, path: str, **request: str) -> Any:
    """Returns None unless the call succeeds."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_S)
    try:
        connection.request("POST", f"/v3/kv/{path}", json.dumps(request))
        answer = connection.getresponse()
        return json.load(answer) if answer.status == 200 else None
    except (OSError, http.client.HTTPException):
        return None
    finally:
        connection.close()


class Writer(Thread):
    """Writes a new key with each call, so that a key's version counts that call's effects."""

    def __init__(self, port: int, over: Event) -> None:
        super().__init__(daemon=True)
        self.port = port
        self.over = over
        self.prefix = uuid.uuid4().hex
        self.acknowledged: dict[str, float] = {}
        self.failed = 0

    def run(self) -> None:
        for number in itertools.count():
            key = encoded(f"{self.prefix}/{number}")
            if call(self.port, "put", key=key):
                self.acknowledged[key] = time.monotonic()
            else:
                self.failed += 1
            if self.over.wait(REST_S):
                return

    def has_written_since(self, moment: float) -> bool:
        return max(self.acknowledged.copy().values(), default=0) > moment

    def pause_ms(self) -> float:
        times = list(self.acknowledged.values())
        return 1000 * max(after - before for before, after in zip(times, times[1:]))

    def expect_one_effect_each(self) -> None:
        span = {"key": encoded(f"{self.prefix}/"), "range_end": encoded(f"{self.prefix}0")}
        found = until("a read", lambda: call(self.port, "range", **span))["kvs"]
        same("writes with two effects", [it for it in found if it["version"] != "1"], [])
        same("lost writes", self.acknowledged.keys() - {it["key"] for it in found}, set())


class Seen(NamedTuple):
    pause_ms: float
    failures: list[str]


def fail_over(cluster: Cluster, loss: str) -> Seen:
    leader, over = cluster.leader(), Event()
    others = [member for member in cluster.servers.all if member != leader]
    with ExitStack() as cleanups:
        cleanups.callback(over.set)
        callers = [
            Caller(protocol, what, work, over)
            for protocol, ports in cluster.ports.items()
            for member in others
            for what, work in CALLERS[protocol](ports[member], uuid.uuid4().hex, cleanups).items()
            if what != IMPATIENT
        ]
        writers = [Writer(cluster.servers.ports[member], over) for member in others]

        def until_all_work() -> None:
            now = time.monotonic()
            until("all write", lambda: all(writer.has_written_since(now) for writer in writers))
            until_answered(callers)

        for thread in (*callers, *writers):
            thread.start()
            time.sleep(0.01)
        until_all_work()
        with LOSSES[loss](cluster, leader):
            # A call that was under way may still be answered.
            time.sleep(0.1)
            until_all_work()
        cluster.settle()
        until_all_work()
        # The cleanups close the callers' connections, which fails their calls.
        failures = [f"{it.protocol}, {it.what}: {it.error[:160]}" for it in callers if it.error]
    for writer in writers:
        writer.join()
        writer.expect_one_effect_each()
    failures += ["a plain write"] * sum(writer.failed for writer in writers)
    return Seen(max(writer.pause_ms() for writer in writers), failures)


def measure(cluster: Cluster, times: int) -> list[str]:
    """Loses the leader `times` in each way. Prints median pauses, and returns the failed calls."""
    seen: dict[str, list[Seen]] = {loss: [] for loss in LOSSES}
    for _, loss in itertools.product(range(times), LOSSES):
        seen[loss].append(fail_over(cluster, loss))
        for failure in seen[loss][-1].failures:
            print(f"{cluster.system}, {loss.lower()}: {failure}")

    def row(title: str, cell: Callable[[list[Seen]], float]) -> None:
        print(f"| {title} |", " | ".join(f"{cell(rounds):.0f}" for rounds in seen.values()), "|")

    print(f"| {cluster.system}, {times} times each |", " | ".join(LOSSES), "|")
    print("|---|---:|---:|---:|")
    row("Plain writers' pause, ms", lambda rounds: median(it.pause_ms for it in rounds))
    row("Failed calls", lambda rounds: sum(len(it.failures) for it in rounds))
    return [failure for rounds in seen.values() for it in rounds for failure in it.failures]
