"""Checks that a condition holds, now or before a deadline."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")

# A bound on waits. It is long, so that a slow machine fails nothing.
PATIENCE_S = 180


class Failed(Exception):
    """Something that a test or a demo expects did not happen."""


def expect(actual: object, wanted: object) -> None:
    if actual != wanted:
        raise Failed(f"expected {wanted!r}, got {actual!r}")


def same(what: str, found: object, wanted: object) -> None:
    if found != wanted:
        raise Failed(f"{what}: found {found!r}, wanted {wanted!r}")


def until(
    what: str,
    probe: Callable[[], T | None],
    *,
    pause_s: float = 0.1,
    patience_s: float = PATIENCE_S,
) -> T:
    """Calls `probe` until its result is true, and returns that result."""
    deadline = time.monotonic() + patience_s
    while not (result := probe()):
        if time.monotonic() > deadline:
            raise Failed(f"waited {patience_s:g} s in vain: {what}")
        time.sleep(pause_s)
    return result
