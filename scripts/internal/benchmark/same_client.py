"""Ringfence and etcd, both asked by etcd's own client in Rust, as by applications that only change their endpoints.

Both run all the time and take turns of some seconds, so that whatever else the machine does hits both alike."""

from argparse import Namespace

from testbed.members import Members

from . import turns
from .rounds import CLIENTS, Case, medians
from .systems import Etcd
from .systems.as_etcd import RingfenceAsEtcd

CASES = [Case(workload, CLIENTS) for workload in ("put", "get", "lock", "handoff", "elect", "watch")]
# Most programs have one client for all of their tasks.
CASES += [Case(workload, CLIENTS, connections=1) for workload in ("put", "get", "lock", "handoff")]


class WithSeveralWorkers(RingfenceAsEtcd):
    name = "several-workers"
    # The default on four CPUs.
    workers = 3

    def configured(self, nodes: int) -> Members:
        members = super().configured(nodes)
        members.flags.append(f"--threads={self.workers + 1}")
        return members


def measure(given: Namespace, cases: list[Case], seconds: int, warmup_s: float | None = None) -> dict:
    """Returns the results' part `same_client`, and in a full run also `several_workers`."""
    ours, etcd, several = (kind(given.programs, given.versus) for kind in (RingfenceAsEtcd, Etcd, WithSeveralWorkers))
    systems = [ours, etcd, several] if given.full else [ours, etcd]
    with turns.running(systems):
        found = medians(turns.take(turns.of(systems, cases, seconds, warmup_s), given.rounds))

    def beside_etcd(side: str) -> dict:
        return {
            "versions": {system.name: system.version() for system in (ours, etcd)},
            "settings": {"rounds": given.rounds, "seconds": seconds},
            "workloads": {
                case: {"ringfence": of[side], "etcd": of["etcd"]} for case, of in found.items() if side in of
            },
        }

    parts = {"same_client": beside_etcd(ours.name)}
    if given.full:
        parts["several_workers"] = beside_etcd(several.name) | {"workers": several.workers}
    return parts
