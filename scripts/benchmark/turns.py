"""Keeps several systems running, and loads them in turns, so that noise hits all of them alike."""

from __future__ import annotations

import sys
from contextlib import ExitStack
from typing import Any

from .rounds import NODES, Case, attempt, medians, told


def measure(
    systems: list[Any], cases: list[Case], rounds: int, seconds: int, warmup_s: float | None = None
) -> dict[str, Any]:
    """Returns each case's medians by system. A system skips the workloads that it lacks."""
    found: dict[str, dict[str, list[Any]]] = {str(case): {} for case in cases}
    with ExitStack() as running:
        for system in systems:
            running.callback(system.stop)
            system.start(NODES)
        for turn in range(1, rounds + 1):
            title = f"round {turn} of {rounds}"
            for case in cases:
                for system in systems if turn % 2 else reversed(systems):
                    if system.knows(case.workload):
                        result = attempt(system, case, seconds, warmup_s)
                        print(f"{title}: {system.name} {case}: {told(result)}", file=sys.stderr)
                        found[str(case)].setdefault(system.name, []).append(result)
    return dict(medians(found))
