"""The interfaces, their peers, and the rows of the table."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

KEYS = 1000
# The large rows have this many times the keys, and this many times the waiters.
GROWTH = 10


@dataclass(frozen=True)
class Row:
    workload: str
    callers: int
    keys: int = KEYS

    def __str__(self) -> str:
        role = {"handoff": "waiter", "watch": "watcher"}.get(self.workload, "caller")
        plural = "" if self.callers == 1 else "s"
        state = "" if self.keys == KEYS else f", {self.keys} keys"
        return f"{self.workload}, {self.callers} {role}{plural}{state}"


def rows(many: int) -> dict[str, Row]:
    """Returns the rows by the names that `--rows` takes."""
    found = {}
    for workload in ("lock", "handoff", "put", "watch"):
        found[f"{workload}:one"] = Row(workload, 1)
        found[f"{workload}:many"] = Row(workload, many)
        callers = many * GROWTH if workload == "handoff" else many
        found[f"{workload}:large"] = Row(workload, callers, KEYS * GROWTH)
    return found


@dataclass(frozen=True)
class Interface:
    title: str
    peer_client: str
    peer: str = "etcd"
    # The time that a waiter gets to join the queue before a hand-off.
    settle_ms: float = 1.5
    # The load before the first row, for a runtime that compiles while it runs.
    warmup_s: float = 0
    # Why a row isn't measured at all, and why it isn't for the peer.
    lacks: Mapping[str, str] = field(default_factory=dict)
    peer_lacks: Mapping[str, str] = field(default_factory=dict)


NO_WATCH = "Ringfence has no keyspace notifications"
INTERFACES = {
    "python": Interface(
        "Python",
        "python-etcd3",
        settle_ms=2,
        peer_lacks={"handoff:large": "the peer has no queue, and wakes all waiters each time"},
    ),
    "node": Interface("Node", "etcd3", settle_ms=3, warmup_s=0.5),
    "go": Interface("Go", "clientv3"),
    "java": Interface("Java", "jetcd", warmup_s=2),
    "shell": Interface(
        "Shell",
        "etcdctl",
        settle_ms=20,
        lacks={"handoff:large": "so many processes take too long to start"},
    ),
    "http": Interface("HTTP", "etcd's JSON gateway"),
    "redis": Interface(
        "Redis' protocol",
        "one Redis, not replicated",
        peer="redis",
        lacks={"watch:one": NO_WATCH, "watch:many": NO_WATCH, "watch:large": NO_WATCH},
    ),
}
