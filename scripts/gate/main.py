"""The commands scripts/verify, scripts/test and .ci/run, which explain their own arguments.

The first argument names the command: `verify`, `test` or `ci`.
"""

from __future__ import annotations

import os
import sys
from pathlib import Path

from runner import Run, say
from step import with_needs
from table import STEPS

TEST_TIERS = ["default", "compat", "long"]
# `.ci/run all` runs these tiers. It has the whole suites, so it needs no `samples`.
PARTS = ["install", "verify", *TEST_TIERS]
PARTS += ["last-release", "containers", "mistakes", "systems", "measure"]
# Its fresh seeds differ in each run, so `all` leaves it out, and gives one verdict for one commit.
SEARCH = "search"
# The tiers that each word of .ci/run stands for.
GROUPS = {
    "all": PARTS,
    "test": ["default"],
    "tiers": ["compat", "long"],
    **{tier: [tier] for tier in [*PARTS, SEARCH, "samples"]},
}
VERIFY = "verify/"


def names_in(*tiers: str) -> list[str]:
    return [step.name for step in STEPS if step.tier in tiers]


def known(names: list[str], among: list[str]) -> list[str]:
    if unknown := [name for name in names if name not in among]:
        print(f"There is no step {unknown[0]}. The steps are: {' '.join(among)}", file=sys.stderr)
        sys.exit(2)
    return names


def start(names: list[str], strict: bool) -> Run:
    logs = Path(os.environ.get("CARGO_TARGET_DIR", "target"), "steps")
    run = Run(with_needs(STEPS, set(names)), logs, strict)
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
        names = known(words[1:], names_in("build", "samples", *TEST_TIERS))
    else:
        names = names_in(*words or ["default"])
    run = start(names, strict=False)
    return run.conclude(lambda names: " ".join(["scripts/test --step", *names]))


def ci(words: list[str]) -> int:
    asked = [word for word in words if word != "--list"]
    known(asked, list(dict.fromkeys([*GROUPS, *(step.name for step in STEPS)])))
    names = [one for word in asked for one in names_in(*GROUPS.get(word, [])) or [word]]
    names = names or [step.name for step in STEPS if step.always]
    if "--list" in words:
        say(f"steps: {' '.join(step.name for step in with_needs(STEPS, set(names)))}")
        return 0
    return start(names, strict=True).conclude(lambda names: " ".join([".ci/run", *names]))


if __name__ == "__main__":
    sys.exit({"verify": verify, "test": test, "ci": ci}[sys.argv[1]](sys.argv[2:]))
