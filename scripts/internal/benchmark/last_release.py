"""`scripts/bench --last-release`: compares these programs with the last release's.

Other load changes little within a pair of turns, so the pairs' ratios are steadier than the rates.
"""

from __future__ import annotations

from argparse import Namespace
from collections.abc import Callable
from pathlib import Path
from statistics import median

from . import parts, turns
from .systems import TITLES
from .systems.as_etcd import RingfenceAsEtcd
from .systems.as_zookeeper import RingfenceAsZooKeeper
from .systems.ringfence import Ringfence
from .systems.system import System

NAME = "last-release"
WORKLOADS = "put,get,lock,handoff,watch,put:1"
# Each side goes first equally often. Chance loses all eight pairs in one case of 256.
PAIRS = 8
SECONDS = 2
WARMUP_S = 0.5
# Ringfence as each system's client calls it. Its own client comes from the server's release.
CLIENTS: dict[str, Callable[[Path, Path], System]] = {
    "ringfence": Ringfence,
    "etcd": RingfenceAsEtcd,
    "zookeeper": RingfenceAsZooKeeper,
}
FIGURES = {"ops_per_s": "ops/s", "p50_ms": "p50", "p99_ms": "p99", "cpu_us_per_op": "CPU/op"}
TITLE = "As a multiple of the last release (medians of the pairs)"
HEAD = ["", *FIGURES.values(), "slower pairs", "errors new/old"]


def measure(client: str, given: Namespace, save: parts.Save) -> None:
    new, old = (CLIENTS[client](one, given.versus) for one in (given.programs, given.released))
    old.name = NAME
    cases = [case for case in given.cases if new.knows(case.workload)]
    with turns.running([new, old]):
        found = turns.take(turns.of([new, old], cases, given.seconds, WARMUP_S), given.rounds)
    save({"versions": {new.name: new.version()}, "last_release": {client: found}})
    parts.require_all(found)


def ratios(sides: dict[str, list[turns.Figures]], figure: str) -> list[float]:
    """Returns new / old for each pair in which both sides have the figure."""
    pairs = zip(sides["ringfence"], sides[NAME])
    return [new[figure] / old[figure] for new, old in pairs if figure in new and old.get(figure)]


def cells(sides: dict[str, list[turns.Figures]]) -> list[str]:
    each = [ratios(sides, figure) for figure in FIGURES]
    rates = ratios(sides, "ops_per_s")
    errors = [sum(one.get("errors", 0) for one in sides[side]) for side in ("ringfence", NAME)]
    return [
        *(f"{median(found):.2f}" if found else "no result" for found in each),
        f"{sum(rate < 1 for rate in rates)} of {len(rates)}",
        f"{errors[0]} / {errors[1]}",
    ]


def rows(clients: dict[str, turns.Rounds]) -> list[list[str]]:
    return [
        [f"{TITLES[client]}'s client, {case}", *cells(sides)]
        for client, cases in clients.items()
        for case, sides in cases.items()
    ]
