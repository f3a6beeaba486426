"""The commands scripts/verify, scripts/test and .ci/run, which explain their own arguments.

The first argument names the command: `verify`, `test` or `ci`.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
from pathlib import Path

import selection
from runner import Job, Run, say
from step import Step, with_needs
from table import STEPS

TEST_TIERS = ["default", "compat", "long"]
# The tiers that each word of .ci/run stands for.
GROUPS = {
    "all": ["install", "verify", *TEST_TIERS],
    "install": ["install"],
    "verify": ["verify"],
    "test": ["default"],
    "tiers": ["compat", "long"],
    "compat": ["compat"],
    "long": ["long"],
}
VERIFY = "verify/"


def names_in(*tiers: str) -> list[str]:
    return [step.name for step in STEPS if step.tier in tiers]


def known(names: list[str], among: list[str]) -> list[str]:
    if unknown := [name for name in names if name not in among]:
        print(f"There is no step {unknown[0]}. The steps are: {' '.join(among)}", file=sys.stderr)
        sys.exit(2)
    return names


def start(names: list[str], strict: bool, on_end: Callable[[Job], None] = lambda _: None) -> Run:
    logs = Path(os.environ.get("CARGO_TARGET_DIR", "target"), "steps")
    run = Run(with_needs(STEPS, set(names)), logs, strict, on_end)
    run.run()
    run.print_times()
    return run


def verify(words: list[str]) -> int:
    def short(names: list[str]) -> list[str]:
        return [name.removeprefix(VERIFY) for name in names]

    every = short(names_in("verify"))
    if words[:1] == ["--list"]:
        say(" ".join(every))
        return 0
    run = start([VERIFY + name for name in known(words, every) or every], strict=False)
    return run.conclude(lambda names: " ".join(["scripts/verify", *short(names)]))


def test(words: list[str]) -> int:
    if words[:1] == ["--list"]:
        for tier in TEST_TIERS:
            say(f"{tier:8}{' '.join(names_in(tier))}")
        return 0
    if words == ["--step"]:
        print("--step needs a step's name; scripts/test --list shows them.", file=sys.stderr)
        return 2
    if words[:1] == ["--step"]:
        names = known(words[1:], names_in("build", *TEST_TIERS))
    else:
        names = names_in(*words or ["default"])
    run = start(names, strict=False)
    return run.conclude(lambda names: " ".join(["scripts/test --step", *names]))


def select(digests: dict[str, str]) -> tuple[list[str], list[str]]:
    """Returns the steps for this commit, and a line with the reason for each step with a turn."""
    passed, turn = selection.read_record(), selection.current_turn()
    chosen: list[Step] = []
    reasons = []
    for step in STEPS:
        if step.tier in ("verify", *TEST_TIERS):
            runs, why = selection.decide(step, digests.get(step.name), passed.get(step.name), turn)
            chosen += [step] if runs else []
            if step.turn is not None:
                reasons.append(f"{'selected' if runs else 'left out'}: {step.name}: {why}")
    return [name for step in chosen for name in (step.name, step.installs)], sorted(reasons)


def ci(words: list[str]) -> int:
    records = "--record" in words or "all" in words
    digests = selection.digests(STEPS)
    reasons: list[str] = []
    if words in ([], ["--record"], ["--list"]):
        names, reasons = select(digests)
        say("\n".join(reasons))
        if words == ["--list"]:
            say(f"steps: {' '.join(step.name for step in with_needs(STEPS, set(names)))}")
            return 0
    else:
        among = list(dict.fromkeys([*GROUPS, *(step.name for step in STEPS)]))
        asked = known([word for word in words if word != "--record"], among)
        names = [one for word in asked for one in names_in(*GROUPS.get(word, [])) or [word]]

    def record(job: Job) -> None:
        if records and job.step.name in digests:
            selection.record(job.step.name, None if job.failure else digests[job.step.name])

    run = start(names, strict=True, on_end=record)
    for reason in reasons:
        say(reason)
    command = ".ci/run --record" if records else ".ci/run"
    return run.conclude(lambda names: " ".join([command, *names]))


if __name__ == "__main__":
    sys.exit({"verify": verify, "test": test, "ci": ci}[sys.argv[1]](sys.argv[2:]))
