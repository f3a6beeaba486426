"""Judges mutants in a fixed order until the time is up. Exits with 1 if any survives."""

from __future__ import annotations

import argparse
import fcntl
import os
import re
import signal
import sys
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path

import judges
from catalogue import HARMLESS, Mutant, all_mutants, excused_names
from judges import Judge
from planting import restore
from programs import ORIGINALS, SIMULATION, UNIT_TESTS, WORK, Build, Programs, built
from subjects import SUBJECTS, Subject

Stage = tuple[Build, Callable[[Subject, Path], list[Judge]]]
# The cheap tests come first, so only their survivors need the simulation, or even its build.
STAGES: list[Stage] = [
    (UNIT_TESTS, judges.unit_tests),
    (SIMULATION, judges.simulations),
]


class Court:
    """Builds each program and tries each test when a mutant first needs it."""

    def __init__(self, mutants: list[Mutant], stages: list[Stage]) -> None:
        self.stages = stages
        self.mutants = mutants
        self.unviable: set[int] = set()
        self.programs: dict[str, Programs] = {}
        self.judges: dict[tuple[str, int], list[Judge]] = {}
        self.building_seconds = 0.0

    def folder(self, build: Build) -> Path:
        if build.name not in self.programs:
            began = time.monotonic()
            programs = built(build, self.mutants, self.unviable)
            self.programs[build.name] = programs
            self.unviable |= {mutant.number for mutant in self.mutants} - programs.viable
            self.building_seconds += time.monotonic() - began
        return self.programs[build.name].folder

    def verdict(self, mutant: Mutant) -> tuple[str, str]:
        """Returns the outcome, and the test that has caught the mutant."""
        for build, find_judges in self.stages:
            folder = self.folder(build)
            if mutant.number in self.unviable:
                return "unviable", ""
            key = build.name, SUBJECTS.index(mutant.subject)
            if key not in self.judges:
                self.judges[key] = find_judges(mutant.subject, folder)
            for judge in self.judges[key]:
                if objection := judge.objection(mutant.number):
                    return "caught", objection
        return "SURVIVED", ""


def main() -> int:
    parser = argparse.ArgumentParser(prog="tests/mutants/run")
    parser.add_argument("--minutes", type=float, default=60)
    parser.add_argument("--skip", type=int, default=0)
    parser.add_argument("--only", type=re.compile, default="")
    parser.add_argument("--unit-tests", action="store_true")
    parser.add_argument("--list", action="store_true")
    options = parser.parse_args()
    # An ordinary exit takes the mutants out of the working tree.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    # A second run would take the first one's mutants out in the middle of its build.
    WORK.mkdir(parents=True, exist_ok=True)
    fcntl.flock(os.open(WORK, os.O_RDONLY), fcntl.LOCK_EX)
    restore(ORIGINALS)

    mutants, excused = all_mutants(), excused_names()
    if gone := excused - {mutant.name for mutant in mutants}:
        sys.exit(f"{HARMLESS.name} lists mutants that don't exist:\n" + "\n".join(sorted(gone)))
    chosen = [mutant for mutant in mutants if options.only.search(mutant.name)][options.skip :]
    if options.list:
        print("\n".join(mutant.name for mutant in chosen))
        return 0

    court = Court(mutants, STAGES[:1] if options.unit_tests else STAGES)
    began = time.monotonic()
    outcomes: Counter[str] = Counter()
    for done, mutant in enumerate(chosen):
        if time.monotonic() - began - court.building_seconds > options.minutes * 60:
            print(f"{len(chosen) - done} are left. To go on, add --skip {options.skip + done}")
            break
        outcome, judge = ("excused", "") if mutant.name in excused else court.verdict(mutant)
        outcomes[outcome] += 1
        if outcome in ("caught", "SURVIVED"):
            print(f"{outcome:8}  {mutant.name}  [{judge or f'line {mutant.line}'}]", flush=True)
    print(", ".join(f"{count} {outcome.lower()}" for outcome, count in sorted(outcomes.items())))
    return 1 if outcomes["SURVIVED"] else 0


if __name__ == "__main__":
    sys.exit(main())
