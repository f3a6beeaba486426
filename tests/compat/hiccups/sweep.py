"""Lets one hiccup strike working callers, and judges what they saw."""

from __future__ import annotations

import random
import time
import uuid
from collections.abc import Callable
from contextlib import ExitStack
from threading import Event, Thread

from callers import CALLERS, IDLE, IMPATIENT
from clusters import HICCUPS, Cluster
from testbed import until

PAUSE_S = 0.5
# A member may end a stream this long after a hiccup.
AFTERMATH_S = 2
LASTING = ("wait", "watch", "hold", IMPATIENT)
UNKNOWN_OUTCOME = ("not known whether", "request timed out", "OUTCOME_UNKNOWN")


class Caller(Thread):
    """Repeats a call until it first fails."""

    def __init__(self, protocol: str, what: str, call: Callable[[], object], over: Event) -> None:
        super().__init__(daemon=True)
        self.protocol = protocol
        self.what = what
        self.call = call
        self.over = over
        self.answered = 0.0
        self.longest_s = 0.0
        self.error = ""

    def run(self) -> None:
        try:
            while not self.over.wait(PAUSE_S):
                sent = time.monotonic()
                self.call()
                self.answered = time.monotonic()
                self.longest_s = max(self.longest_s, self.answered - sent)
        except Exception as error:
            if not self.over.is_set():
                self.error = error.details() if hasattr(error, "details") else repr(error)

    def has_unknown_outcome(self) -> bool:
        return self.what == "write" and any(words in self.error for words in UNKNOWN_OUTCOME)


def until_answered(callers: list[Caller]) -> None:
    now = time.monotonic()
    short = [caller for caller in callers if caller.what not in LASTING]
    until("all calls have ended", lambda: all(it.error or it.answered > now for it in short))


def strike(cluster: Cluster, hiccup: str, seconds: float) -> list[Caller]:
    """Returns the callers that failed."""
    over = Event()
    with ExitStack() as cleanups:
        callers = [
            Caller(protocol, what, call, over)
            for protocol, ports in cluster.ports.items()
            for port in ports
            for what, call in CALLERS[protocol](port, uuid.uuid4().hex, cleanups).items()
        ]
        term = cluster.term()
        random.shuffle(callers)
        for caller in callers:
            caller.start()
            time.sleep(PAUSE_S / len(callers))
        until_answered(callers)
        HICCUPS[hiccup](cluster, seconds)
        time.sleep(AFTERMATH_S)
        cluster.settle()
        until_answered(callers)
        has_election = cluster.term() != term
        over.set()
    failed = [caller for caller in callers if caller.error]
    longest_s = max(caller.longest_s for caller in callers)
    print(
        f"{cluster.system}: {hiccup}, {seconds:g} s{', with an election' * has_election}: "
        f"{len(failed)} of {len(callers)} callers failed; the longest call took {longest_s:.1f} s"
    )
    for line in sorted({f"{it.protocol}, {it.what}: {it.error[:160]}" for it in failed}):
        print("   ", line)
    return failed


def is_excused(caller: Caller) -> bool:
    """Whether the guarantee allows this failure even in a short hiccup."""
    return caller.what == IMPATIENT


def breaks_guarantee(caller: Caller, hiccup: str, seconds: float) -> bool:
    if caller.what == IDLE:
        return seconds <= 6
    longest_s = 0.5 if hiccup == "Packets are lost" else 1
    return seconds <= longest_s and not is_excused(caller)


def sweep(cluster: Cluster, hiccups: list[str], lengths: list[float], times: int) -> bool:
    """Prints the calls that failed in each cell. Returns whether the guarantee held."""
    rows = [["Hiccup", "Seconds", *cluster.ports], ["---"] * (2 + len(cluster.ports))]
    holds = True
    for hiccup in hiccups:
        for seconds in lengths:
            cells: dict[str, set[str]] = {protocol: set() for protocol in cluster.ports}
            for _ in range(times):
                for caller in strike(cluster, hiccup, seconds):
                    cells[caller.protocol].add(caller.what + "?" * caller.has_unknown_outcome())
                    holds &= not breaks_guarantee(caller, hiccup, seconds)
            rows.append([hiccup, f"{seconds:g}", *(", ".join(sorted(it)) for it in cells.values())])
    for row in rows:
        print("|", " | ".join(row), "|")
    return holds
