"""Measures a failover beside each kind of damage on a running follower, against none.

    RINGFENCE_CLI=… PYTHONPATH=tests/support python3 tests/compat/disks/failovers.py SERVER [ROUNDS]

It fails if a kind's median is more than a second longer than without damage, or if the follower
doesn't end with sound files.
"""

from __future__ import annotations

import itertools
import os
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from random import Random

from harms import FILES, damage, find
from testbed import until
from testbed.members import Members

Harm = Callable[[Path, Random], None]

EXTRA_S_MAX = 1.0
# The leader dies before the follower has noticed the damage, or at some point of its mending.
KILL_DELAYS_S = (0.0, 0.3, 0.1, 0.2)


def harm_file(kind: str, harm: str, data: Path, random: Random) -> None:
    for file in find(data, kind):
        damage(file, harm, "anywhere", random)


def delete_all(data: Path, _: Random) -> None:
    for file in [file for file in data.rglob("*") if file.is_file()]:
        file.unlink()


def flip_and_delete(data: Path, random: Random) -> None:
    harm_file("db", "flip", data, random)
    harm_file("db", "deletion", data, random)


def all_harms() -> dict[str, Harm]:
    harms: dict[str, Harm] = {"none": lambda _data, _random: None}
    for kind, harm in itertools.product(FILES, ("flip", "cut", "deletion")):
        harms[f"{kind} {harm}"] = partial(harm_file, kind, harm)
    return harms | {"db flip, deletion": flip_and_delete, "all files deletion": delete_all}


def puts(members: Members, member: int) -> bool:
    return members.request(member, "PUT", "/v1/kv/key")[0] < 300


def has_sound_files(members: Members, member: int) -> bool:
    """Checks a copy, because `check` refuses a directory that is in use."""
    copy = members.directory / "copy"
    shutil.rmtree(copy, ignore_errors=True)
    try:
        shutil.copytree(members.data(member), copy, ignore=shutil.ignore_patterns(".damaged"))
    except OSError:
        return False
    checked = subprocess.run([members.program, "check", copy], capture_output=True, check=False)
    return checked.returncode == 0 and (copy / ".member").exists()


def failover_s(program: str, harm: Harm, nth: int) -> float:
    with tempfile.TemporaryDirectory() as directory, ExitStack() as cleanups:
        members = Members(Path(directory), 3, cleanups, program)
        members.disks = Path(directory)
        members.advertised = members.endpoints.split(",")
        members.flags = ["--snapshot-entries=100", "--keep-entries=0", "--scrub-interval-ms=200"]
        members.start()
        leader = members.leader()
        followers = [member for member in members.all if member != leader]
        # The damaged follower takes turns as the candidate and as its voter.
        victim, other = followers if nth % 2 else reversed(followers)
        data = members.data(victim)
        for _ in range(150):
            until("a write", partial(puts, members, leader), pause_s=0)
        until("the follower's files", lambda: all(any(data.glob(it)) for it in FILES.values()))
        # A stopped process can't replace the file that was chosen.
        members.processes[victim].send_signal(signal.SIGSTOP)
        harm(data, Random(nth))
        members.processes[victim].send_signal(signal.SIGCONT)
        time.sleep(KILL_DELAYS_S[nth // 2 % len(KILL_DELAYS_S)])
        began = time.monotonic()
        members.stop(leader)
        until("a write after the failover", partial(puts, members, other), pause_s=0.005)
        took_s = time.monotonic() - began
        until("the follower's files are sound", partial(has_sound_files, members, victim))
        members.until_caught_up(victim)
        return took_s


def main() -> None:
    program = os.path.abspath(sys.argv[1])
    rounds = int(sys.argv[2]) if len(sys.argv) > 2 else 2 * len(KILL_DELAYS_S)
    medians: dict[str, float] = {}
    for name, harm in all_harms().items():
        times = [failover_s(program, harm, nth) for nth in range(rounds)]
        medians[name] = statistics.median(times)
        print(f"{name:24} median {medians[name]:.2f} s, longest {max(times):.2f} s", flush=True)
    if slow := [name for name in medians if medians[name] > medians["none"] + EXTRA_S_MAX]:
        sys.exit(f"The failover is more than a second longer beside: {', '.join(slow)}")


if __name__ == "__main__":
    main()
