"""Ringfence and etcd, both asked by etcd's own client in Rust, as by applications that only change their endpoints.

Both run all the time and take turns of some seconds, so that whatever else the machine does hits both alike."""

from argparse import Namespace

from . import turns
from .rounds import CLIENTS, Case, medians
from .systems import Etcd
from .systems.as_etcd import RingfenceAsEtcd

CASES = [Case(workload, CLIENTS) for workload in ("put", "get", "lock", "handoff", "elect", "watch")]
# Most programs have one client for all of their tasks.
CASES += [Case(workload, CLIENTS, connections=1) for workload in ("put", "get", "lock", "handoff")]


def measure(given: Namespace, cases: list[Case], seconds: int, warmup_s: float | None = None) -> dict:
    """Returns the results' part `same_client`."""
    systems = [system(given.programs, given.versus) for system in (RingfenceAsEtcd, Etcd)]
    with turns.running(systems):
        found = turns.take(turns.of(systems, cases, seconds, warmup_s), given.rounds)
    return {
        "versions": {system.name: system.version() for system in systems},
        "settings": {"rounds": given.rounds, "seconds": seconds},
        "workloads": medians(found),
    }
