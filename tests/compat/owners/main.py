"""See `run`."""

from __future__ import annotations

import shutil
import signal
import sys
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from typing import NamedTuple

import sources
import table
from drivers import Stage
from example import Example, Safety
from faults import CONTROL, FAULTS, play
from programs import BUILDERS, WORK, Program
from testbed import Failed
from trial import Late, Trial
from workshop import Unavailable, skip

# The cases at once, in the first round and in each repetition. Most only wait for a lease to end.
ROUNDS = (20, 4, 4)
SAMPLE = {
    "ringfence-lock-run-nightly": ("silence", "reset", "outage"),
    "ringfence-once-nightly-per-day": ("silence",),
    "examples-http-hold-sh": ("reset", "outage"),
    "examples-http-hold-py": ("reset",),
    "python-lock-py": ("silence", "reset", "outage"),
    "python-asynchronous-py": ("silence",),
    "node-lock-mts": ("silence", CONTROL),
    "node-leader-mts": ("reset",),
    "go-lock-main-go": ("silence",),
}


class Case(NamedTuple):
    example: Example
    text: str
    fault: str

    def words(self) -> tuple[str, str, str]:
        return self.example.language, self.example.name, self.fault

    def __str__(self) -> str:
        return " ".join(self.words())


def choose(words: set[str]) -> list[Case]:
    cases = [
        Case(example, text, fault)
        for example, text in table.with_texts(sources.in_manual())
        for fault in [*FAULTS, *[CONTROL] * (example.safety is Safety.FENCES)]
    ]
    if "sample" in words:
        if unknown := SAMPLE.keys() - {case.example.name for case in cases}:
            raise Failed(f"the sample has unknown examples: {' '.join(unknown)}")
        cases = [case for case in cases if case.fault in SAMPLE.get(case.example.name, ())]
    return [case for case in cases if words - {"sample"} <= set(case.words())]


def build(cases: list[Case], language: str) -> dict[str, Program]:
    chosen = {one.example.name: one for one in cases if one.example.language == language}
    if not chosen:
        return {}
    try:
        built = BUILDERS[language]([(one.example, one.text) for one in chosen.values()])
    except Unavailable as why:
        skip(f"the examples for `{language}`: {why}")
        return {}
    return dict(zip(chosen, built))


def attempt(programs: dict[str, Program], case: Case) -> str:
    """Returns "ok", "late", "FAILED" or "skipped"."""
    home = WORK / "runs" / f"{case.example.name}-{case.fault}"
    shutil.rmtree(home, ignore_errors=True)
    home.mkdir(parents=True)
    try:
        with ExitStack() as cleanups:
            stage = Stage(home, {}, cleanups)
            play(Trial(stage, case.example, programs[case.example.name]), case.fault)
    except Unavailable as why:
        skip(f"{case}: {why}")
        return "skipped"
    except Exception as error:
        result = "late" if isinstance(error, Late) else "FAILED"
        print(f"{case}: {result}: {error if isinstance(error, Failed) else traceback.format_exc()}")
        return result
    print(f"{case}: ok")
    return "ok"


def run(cases: list[Case], rounds: tuple[int, ...]) -> bool:
    # Compilers come first, because they would starve the leases.
    with ThreadPoolExecutor(2) as pool:
        built = list(pool.map(partial(build, cases), BUILDERS))
    programs = {name: program for some in built for name, program in some.items()}
    results = {str(case): "skipped" for case in cases}
    pending = [case for case in cases if case.example.name in programs]
    # The longest cases begin first.
    pending.sort(key=lambda case: case.fault != "outage")
    for at_once in rounds:
        pool = ThreadPoolExecutor(at_once)
        try:
            results.update(zip(map(str, pending), pool.map(partial(attempt, programs), pending)))
        finally:
            pool.shutdown(cancel_futures=True)
        pending = [case for case in pending if results[str(case)] == "late"]
    failed = [name for name, result in results.items() if result in ("late", "FAILED")]
    counts = list(results.values())
    print(*(f"failed: {name}" for name in failed), sep="\n", end="\n" * bool(failed))
    print(f"{counts.count('ok')} passed, {len(failed)} failed, {counts.count('skipped')} skipped")
    return not failed


def main() -> None:
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    cases = choose(set(sys.argv[1:]) - {"--list", "--strict"})
    if not cases:
        sys.exit("No case has all these words. --list shows the names.")
    if "--list" in sys.argv:
        print(*cases, sep="\n")
    elif not run(cases, ROUNDS[:1] if "--strict" in sys.argv else ROUNDS):
        sys.exit(f"The logs are in {WORK / 'runs'}.")


if __name__ == "__main__":
    try:
        main()
    except Failed as error:
        sys.exit(str(error))
