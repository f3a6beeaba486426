"""Damages each kind of a member's files on a real disk, and checks that nothing is lost.

A case's name has five words:

  cluster  three members, or one, which has nobody to get a copy from
  state    the member is down after a kill or a power-cut, or it runs, idle or busy
  file     db, conf, snap, marker, snapshot, all-snapshots or identity
  harm     flip, zeros, cut, deletion or read-error
  place    anywhere, head or tail
"""

from __future__ import annotations

import argparse
import itertools
import shutil
import signal
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from random import Random

from damage_cases import Case, play
from damage_trial import DamageTrial
from harms import FILES, HARMS, HARMS_AT_AN_OFFSET, PLACES
from main import lacks, skip
from testbed import Failed, output

MEMBERS = {"three": 3, "one": 1}
STATES = {"three": ("kill", "power-cut", "idle", "busy"), "one": ("kill", "power-cut", "idle")}
SAMPLE = [
    "three power-cut db zeros head",
    "three kill all-snapshots flip anywhere",
    "three kill db read-error head",
    "three busy db deletion anywhere",
    "one kill db flip tail",
    "one power-cut db cut head",
    "one kill marker deletion anywhere",
    "one kill identity flip anywhere",
    "one idle snapshot flip anywhere",
]
# Each case reads all keys, so an old cluster makes the cases slow.
CASES_PER_CLUSTER = 30
WRONG = "WRONG"


def all_cases() -> Iterator[Case]:
    for cluster, states in STATES.items():
        for state, file, harm in itertools.product(states, FILES, HARMS):
            places = ["anywhere"]
            if file == "db" and harm in HARMS_AT_AN_OFFSET:
                places = list(PLACES)
            elif harm == "read-error" and state in ("kill", "power-cut"):
                places = ["head", "anywhere"] if file == "db" else ["head"]
            yield from (Case(cluster, state, file, harm, place) for place in places)


def play_on_one_cluster(waiting: list[tuple[Case, int]], outcomes: Counter[str]) -> float:
    """Takes cases from the list until one goes wrong. Returns the longest recovery in seconds."""
    cluster = waiting[0][0].cluster
    with tempfile.TemporaryDirectory() as directory, ExitStack() as cleanups:
        trial = DamageTrial(Path(directory), cleanups, MEMBERS[cluster])
        # An overloaded machine can fail a write, and that must not fail CI.
        trial.allows_write_errors = "sample" in sys.argv
        trial.fill()
        for _ in range(CASES_PER_CLUSTER):
            if not waiting or waiting[0][0].cluster != cluster:
                break
            case, seed = waiting.pop(0)
            name = f"{' '.join(case)} --seed={seed}"
            try:
                outcome = play(trial, case, Random(name))
            except Failed as error:
                print(f"{name}: {WRONG}: {error} {trial.harmed}")
                print(*trial.messages().splitlines()[-12:], sep="\n")
                outcomes[WRONG] += 1
                break
            print(f"{name}: {outcome} {trial.harmed}")
            outcomes[outcome] += 1
        return trial.longest_recovery_s


def chosen_cases() -> list[tuple[Case, int]]:
    parser = argparse.ArgumentParser(
        "run damage", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("words", nargs="*", help="only cases with all these words, or `sample`")
    parser.add_argument("--list", action="store_true", help="show the names")
    parser.add_argument("--seed", type=int, default=1, help="the first seed for the offsets")
    parser.add_argument("--times", type=int, default=2, help="offsets for each case; default 2")
    options = parser.parse_args()
    cases = [case for case in all_cases() if set(options.words) <= set(case)]
    if options.words == ["sample"]:
        cases = [Case(*name.split()) for name in SAMPLE]
        options.times = 1
    if not cases:
        sys.exit("No case has all these words. --list shows the names.")
    if options.list:
        print(*map(" ".join, cases), sep="\n")
        sys.exit()
    return [
        (case, options.seed + nth)
        for case in cases
        for nth in range(options.times if case.harm in HARMS_AT_AN_OFFSET else 1)
    ]


def main() -> None:
    waiting = chosen_cases()
    if reason := lacks("ext4"):
        skip(f"damaged files: {reason}")
        return
    if not shutil.which("strace"):
        sys.exit("This test needs strace, which `.ci/run install` installs.")
    # The cleanups must run, because a loop device outlives its namespace.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    output("ip", "link", "set", "lo", "up")
    outcomes: Counter[str] = Counter()
    longest_s = 0.0
    while waiting:
        longest_s = max(longest_s, play_on_one_cluster(waiting, outcomes))
    for outcome, count in outcomes.most_common():
        print(f"{count:4} {outcome}")
    print(f"The slowest start took {longest_s:.1f} s until the member had caught up.")
    sys.exit(1 if outcomes[WRONG] else 0)


if __name__ == "__main__":
    main()
