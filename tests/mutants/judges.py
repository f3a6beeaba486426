"""Runs a subject's tests against one mutant, until the first of them fails."""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

from planting import VARIABLE
from subjects import Subject

# A test counts as hanging after this many times its usual duration, and this many seconds more.
# A busy machine must not make a mutant look caught.
SLOWER_MAX = 5
GRACE_SECONDS = 15
BUSIER_MIN = 1.5


@dataclass(frozen=True)
class Judge:
    name: str
    command: list[str]
    usual_seconds: float

    def objection(self, mutant: int) -> str | None:
        try:
            ran = run(self.command, mutant, self.usual_seconds * SLOWER_MAX + GRACE_SECONDS)
        except subprocess.TimeoutExpired:
            # The machine may have become busier since the test was timed.
            now = tried(self.name, self.command)
            is_slower = now.usual_seconds > self.usual_seconds * BUSIER_MIN
            return now.objection(mutant) if is_slower else f"{self.name} hangs"
        return self.name if ran.returncode else None


def run(command: list[str], mutant: int, seconds: float | None) -> subprocess.CompletedProcess[str]:
    # A mutant may write to a relative path, and a test that is killed leaves its files behind.
    with tempfile.TemporaryDirectory() as home:
        return subprocess.run(
            command,
            cwd=home,
            env={**os.environ, "TMPDIR": home, "RUST_BACKTRACE": "0", VARIABLE: str(mutant)},
            timeout=seconds,
            capture_output=True,
            text=True,
            errors="replace",
            check=False,
        )


def tried(name: str, command: list[str]) -> Judge:
    """A test that fails without a mutant, or selects nothing, can't judge one."""
    began = time.monotonic()
    ran = run(command, 0, None)
    if ran.returncode or "running 0 tests" in ran.stdout:
        sys.exit(f"{name} doesn't pass without a mutant:\n{ran.stdout}{ran.stderr}")
    return Judge(name, command, time.monotonic() - began)


def unit_tests(subject: Subject, programs: Path) -> list[Judge]:
    return [
        tried(f"{prefix}*", [str(programs / program.replace("-", "_")), prefix])
        for program, prefixes in subject.unit_tests.items()
        for prefix in prefixes
    ]


def simulations(subject: Subject, programs: Path) -> list[Judge]:
    scenarios = [f"--scenario {name}" for name in subject.scenarios]
    seeds = [
        f"--profile {profile} --from {seed}"
        for profile, count in subject.seeds.items()
        for seed in range(1, count + 1)
    ]
    program = str(programs / "simulation")
    return [tried(options, [program, *options.split()]) for options in scenarios + seeds]
