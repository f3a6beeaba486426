"""Keeps several systems running, and loads them in turns, so that noise hits all of them alike."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import asdict
from functools import partial
from typing import Any

from .measuring import NoResult, run
from .rounds import NODES, Case, told
from .systems.system import System

Figures = dict[str, Any]
# Measures once. It takes the round's number, which counts from 1.
Turn = Callable[[int], Figures]
# For each case and each of its sides, the figures of every round.
Rounds = dict[str, dict[str, list[Figures]]]


@contextmanager
def running(systems: Iterable[System]) -> Iterator[None]:
    with ExitStack() as cleanups:
        for system in systems:
            cleanups.callback(system.stop)
            system.start(NODES)
        yield


def take(cases: Mapping[str, Mapping[str, Turn]], rounds: int) -> Rounds:
    """Measures each side of each case once a round. Every other round reverses the sides."""
    found: Rounds = {case: {side: [] for side in sides} for case, sides in cases.items()}
    for number in range(1, rounds + 1):
        for case, sides in cases.items():
            for side in list(sides) if number % 2 else reversed(list(sides)):
                try:
                    result = sides[side](number)
                except NoResult as why:
                    result = {"failed": str(why)}
                print(f"round {number} of {rounds}: {side} {case}: {told(result)}", file=sys.stderr)
                found[case][side].append(result)
    return found


def of(
    systems: Sequence[System], cases: Iterable[Case], seconds: int, warmup_s: float | None = None
) -> dict[str, dict[str, Turn]]:
    """Returns the turns of these systems. A system skips the workloads that it lacks."""

    def turn(system: System, case: Case, _round: int) -> Figures:
        return dict(run(system, **asdict(case), seconds=seconds, warmup=warmup_s))

    return {
        str(case): {
            one.name: partial(turn, one, case) for one in systems if one.knows(case.workload)
        }
        for case in cases
    }
