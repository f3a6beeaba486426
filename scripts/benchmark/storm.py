"""The failover at scale: `scripts/torture --failover` on Ringfence and etcd, and its table."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

from .comparison import span

KILLS = 3
# Each run's title and options.
RUNS = {
    "ringfence": ("Ringfence", ["--holder=etcd", "--servers=ringfence"]),
    "etcd": ("etcd", ["--holder=etcd", "--servers=etcd"]),
    "large": ("Ringfence, its own Go client, 100 000 locks", ["--holder=go", "--locks=100000"]),
}
INTRODUCTION = (
    "At scale, etcd's Go client holds 20 000 locks, each with a lease of 10 s, and 10 000 watches "
    "beside a million keys ([method](testing.md#torture)). After each kill, 1000 watched keys "
    "change, and an unanswered write is repeated after 0.25 s. Times are median / longest, and CPU "
    "time covers the survivors' next 11 s. Losses are totals of the set-up and all kills."
)
HEAD = ["", "locks lost", "watches wrong", "all changes seen, s", "CPU s", "times"]


def command(run: str, quick: bool) -> list[str]:
    """Only kills are compared. Under a frozen leader, the client's choice of member decides."""
    size = ["--kills=1", "--scale=0.01"] if quick else [f"--kills={KILLS}"]
    _, options = RUNS[run]
    return ["scripts/torture", "--failover", *options, *size]


def figures(output: str) -> dict[str, Any]:
    """Returns one run of the results' part `storm`. Lost locks are a result, not a failure."""
    [report] = json.loads(output)
    if not report["finished"]:
        raise RuntimeError(report["failures"][-1])
    [losses] = report["losses"].values()
    return {"kills": list(report["faults"].values()), **losses}


def rows(runs: dict[str, Any]) -> Iterator[list[str]]:
    for name, of in runs.items():
        title, _ = RUNS[name]
        spans = [span(of["kills"], key) for key in ("caught_up_s", "survivors_cpu_s")]
        lost = max(of["locks_lost_by_client"], of["locks_lost_by_cluster"])
        yield [title, str(lost), str(of["watches_wrong"]), *spans, str(len(of["kills"]))]
