"""Kills a member before each call with which it replaces its files.

The log gets another database in a start, in the rewrite of a running member, and in the repair of
a member that has started on damage.
"""

from __future__ import annotations

import itertools
import signal
import subprocess
from pathlib import Path
from random import Random

from damage_trial import VICTIM, DamageTrial
from harms import damage
from testbed import Failed, until

EACH_STEP = "each-step"
MOMENTS = ("start", "rewrite", "repair")
CALLS = ("mkdirat", "renameat", "unlinkat", "fsync")


def killer(trial: DamageTrial, call: str, nth: int) -> list[str]:
    """Returns an strace command that kills at a thread's `nth` such call."""
    inject = f"--inject={call}:signal=KILL:when={nth}"
    return ["strace", "-f", f"--output={trial.trace}", f"--trace={call}", inject]


def harm_log(trial: DamageTrial, random: Random) -> None:
    damage(trial.data(VICTIM) / "log/conf", "flip", "anywhere", random)


def start_until_killed(trial: DamageTrial, strace: list[str]) -> None:
    # With -D the member is our own child.
    trial.launcher = [*strace, "-D"]
    trial.try_start()
    trial.launcher = []


def rewrite_until_killed(trial: DamageTrial, strace: list[str], random: Random) -> None:
    pid = trial.processes[VICTIM].pid
    with subprocess.Popen([*strace, "-qq", f"--attach={pid}"]) as tracer:
        try:
            threads = Path(f"/proc/{pid}/task")
            until("strace has attached", lambda: trial.has_exited(VICTIM) or are_traced(threads))
            harm_log(trial, random)
            is_mended = "has written its damaged files anew"
            until(
                "the rewrite ends",
                lambda: trial.has_exited(VICTIM) or is_mended in trial.messages(),
            )
        finally:
            tracer.send_signal(signal.SIGTERM)


def are_traced(threads: Path) -> bool:
    try:
        return all("TracerPid:\t0\n" not in file.read_text() for file in threads.glob("*/status"))
    except OSError:
        # A thread has ended meanwhile.
        return False


def try_step(trial: DamageTrial, moment: str, strace: list[str], random: Random) -> bool:
    """Leaves the member stopped. Returns whether it got as far as the step."""
    trial.begin_case()
    if moment == "rewrite":
        rewrite_until_killed(trial, strace, random)
    else:
        trial.stop(VICTIM)
        if moment == "repair":
            harm_log(trial, random)
        start_until_killed(trial, strace)
    code = trial.processes[VICTIM].poll()
    if code not in (None, -signal.SIGKILL):
        raise Failed(f"the member exits with {code}: {trial.messages().splitlines()[-1]}")
    trial.stop(VICTIM)
    return code is not None


def kill_at_each_step(trial: DamageTrial, moment: str, cuts_power: bool, random: Random) -> str:
    steps = 0
    for call in CALLS:
        for nth in itertools.count(1):
            was_killed = try_step(trial, moment, killer(trial, call, nth), random)
            if cuts_power:
                trial.layout.cut_power()
            trial.expect_start(f"after a kill at {call} {nth}")
            trial.until_files_are_checked()
            trial.expect_whole()
            if not was_killed:
                break
            steps += 1
        if nth == 1:
            raise Failed(f"the member never called {call}")
    trial.harmed = [f"{steps} steps"]
    return "whole after a kill at each step"
