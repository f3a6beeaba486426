"""The failover at scale: `scripts/torture --failover` on Ringfence and etcd, and its table."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

from testbed import Failed

from .charts import number
from .spread import span

KILLS = 3
# Each run's title, locks and options.
RUNS = {
    "ringfence": ("Ringfence", 20_000, ["--holder=etcd", "--servers=ringfence"]),
    "etcd": ("etcd", 20_000, ["--holder=etcd", "--servers=etcd"]),
    "large": ("Ringfence, its own Go client", 100_000, ["--holder=go"]),
}
WATCHES, KEYS = 10_000, 1_000_000
INTRODUCTION = (
    "A second test checks recovery at scale. It compares with no peer unless you add `--parts "
    "storm-etcd`, because on two CPUs etcd's leases expire during the set-up. etcd's Go client "
    "holds many watches, and many locks with a lease of 10 s each ([method](testing.md#torture)). "
    "The servers have their default timeouts. After each kill of the leader, a tenth of the "
    "watched keys change, and an unanswered write is repeated after 0.25 s. CPU time covers the "
    "survivors' next 11 s. A run that loses a lock before the first kill has no row."
)
HEAD = [
    "System",
    "Locks / watches / keys",
    "Kills",
    "Locks lost",
    "Watches wrong",
    "All changes seen, s",
    "CPU s",
]


def command(run: str, quick: bool) -> list[str]:
    """Only kills are compared. Under a frozen leader, the client's choice of member decides."""
    _, locks, options = RUNS[run]
    size = ["--kills=1", "--scale=0.01"] if quick else [f"--kills={KILLS}"]
    return ["scripts/torture", "--failover", f"--locks={locks}", *options, *size]


def figures(output: str) -> dict[str, Any]:
    """Returns one run of the results' part `storm`. Locks lost after a kill are a result."""
    [report] = json.loads(output)
    if not report["finished"]:
        raise Failed(report["failures"][-1])
    [(holder, losses)] = report["losses"].items()
    for failure in report["failures"]:
        if failure.startswith(f"the set-up: {holder}: "):
            raise Failed(failure)
    return {"scale": report["scale"], "kills": list(report["faults"].values()), **losses}


def rows(runs: dict[str, Any]) -> Iterator[list[str]]:
    for name, of in runs.items():
        title, locks, _ = RUNS[name]
        kills = of["kills"]
        lost = max(of["locks_lost_by_client"], of["locks_lost_by_cluster"])
        losses = [lost, of["watches_wrong"]]
        # Older files have no scale, and their losses include those of the set-up.
        if "scale" in of or not any(losses):
            size = " / ".join(number(full * of.get("scale", 1)) for full in (locks, WATCHES, KEYS))
            times = [[one[key] for one in kills] for key in ("caught_up_s", "survivors_cpu_s")]
            yield [title, size, str(len(kills)), *map(str, losses), *map(span, times)]
