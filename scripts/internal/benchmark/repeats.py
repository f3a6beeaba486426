"""Repeats the comparison with etcd, because two runs differ more than the rounds of one do."""

from __future__ import annotations

from argparse import Namespace

from . import comparison, same_client, spread
from .client_targets import multiple
from .parts import Results
from .rounds import Case

INTRODUCTION = (
    "The comparison ran again later, with new clusters. Each figure is Ringfence's median rate as "
    "a multiple of etcd's, even where the rounds tie. The README has the lowest."
)


def measure(name: str, given: Namespace, cases: list[Case], timing: tuple[int, float]) -> Results:
    only_two_systems = Namespace(**vars(given) | {"full": False})
    return {"repeats": {name: same_client.measure(only_two_systems, cases, *timing)["same_client"]}}


def table(results: Results) -> tuple[list[str], list[list[str]]]:
    """Returns no rows if nothing was repeated."""
    runs = {"first": results["same_client"]} | results["repeats"]
    cases = {name: run["workloads"] for name, run in runs.items() if run}
    rows = []
    for workload in comparison.DOES if results["repeats"] else ():
        each = [multiple(run.get(workload, {}), "etcd", spread.RATE) for run in cases.values()]
        if known := [one for one in each if one is not None]:
            rows.append([workload, *(cell(one) for one in [*each, min(known)])])
    return ["Workload", *(f"{name.capitalize()} run" for name in cases), "Lowest"], rows


def cell(ratio: float | None) -> str:
    if ratio is None:
        return spread.ABSENT
    return f"{ratio:.{1 if ratio >= 1 else 2}f}\N{MULTIPLICATION SIGN}"
