"""The words of the table of steps."""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum


class Lane(Enum):
    """The steps of a lane run one at a time, in the table's order. Lanes run side by side."""

    # Cargo locks its directory, so each directory has one lane.
    NATIVE = "compiles in target/debug"
    TOOLS = "installs and lints"
    # These two begin when the others have ended: a compiler at normal priority makes the members of
    # a real cluster miss their deadlines. IDLE uses the processors while the real clusters wait.
    IDLE = "compiles in target/madsim and simulates, at a low priority"
    REAL = "runs real clusters"


COMPILERS = (Lane.NATIVE, Lane.TOOLS)


@dataclass(frozen=True)
class Step:
    name: str
    # `build`, or one of the tiers in main.py. It also selects the shell functions.
    tier: str
    lane: Lane
    # A line of Bash, without `set -e`.
    command: str
    # These steps run first. If one fails, this step fails without running.
    needs: tuple[str, ...] = ()
    # This step waits for these steps, if the run has them.
    after: tuple[str, ...] = ()
    # Whether plain `.ci/run` asks for this step.
    always: bool = True

    def waits_for(self, other: Step) -> bool:
        if other.lane in COMPILERS and self.lane not in COMPILERS:
            return True
        return other.name in (*self.needs, *self.after)


def with_needs(table: list[Step], names: set[str]) -> list[Step]:
    """Returns the named steps and all that they need, in the table's order."""
    names = set(names)
    for step in reversed(table):
        if step.name in names:
            names.update(step.needs)
    return [step for step in table if step.name in names]
