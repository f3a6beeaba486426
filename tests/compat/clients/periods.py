"""Checks that no finished period of the election's `once` has run again."""

from typing import NamedTuple

from testbed import same


class Step(NamedTuple):
    period: int
    token: int
    before: int
    after: int


class Result(NamedTuple):
    period: int
    ran: bool
    at: int


def repeated(steps: list[Step], results: list[Result]) -> list[int]:
    """Returns the periods that succeeded twice, or had a step after a caller saw them finished."""
    finished = {one.period: one.at for one in sorted(results, key=lambda one: -one.at)}
    late = {step.period for step in steps if step.before > finished.get(step.period, step.before)}
    successes = [one.period for one in results if one.ran]
    return sorted(late | {period for period in successes if successes.count(period) > 1})


def check_the_checker() -> None:
    results = [Result(1, False, 5), Result(1, True, 9), Result(2, True, 5), Result(2, True, 6)]
    same("the checker's verdict on repeated runs", repeated([Step(1, 1, 6, 7)], results), [1, 2])
