"""Damages each kind of a member's files on a real disk, and checks that nothing is lost.

A case's name has six words:

  cluster  three members, or one, which has nobody to get a copy from
  state    the member is down after a kill or a power-cut, or it runs, idle or busy
  file     db, conf, snap, marker, snapshot, all-snapshots or identity;
           or a folder: directory, log or snapshots
  harm     flip, zeros, cut, deletion or read-error. Another folder may appear: empty, older-copy
           or other-cluster. unmount takes the volume away, and each-step kills the member at each
           step of a replacement
  place    anywhere, head or tail; with each-step: start, rewrite or repair
  layout   plain, nearly-full, or a folder with -link, -volume or -bind, such as log-link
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
from events import ARRIVALS, UNMOUNT
from harms import FILES, HARMS, HARMS_AT_AN_OFFSET, PLACES
from layouts import FOLDERS, LAYOUTS, NEARLY_FULL, PLAIN
from main import lacks, skip
from steps import EACH_STEP, MOMENTS
from testbed import Failed, output

MEMBERS = {"three": 3, "one": 1}
STATES = {"three": ("kill", "power-cut", "idle", "busy"), "one": ("kill", "power-cut", "idle")}
SAMPLE = [
    "three power-cut db zeros head",
    "three kill all-snapshots flip anywhere",
    "three kill db read-error head",
    "three busy db deletion anywhere",
    "three kill db flip head log-link",
    "three kill all-snapshots flip anywhere snapshots-bind",
    "one kill db flip tail",
    "one power-cut db cut head",
    "one kill marker deletion anywhere",
    "one kill identity flip anywhere",
    "one idle snapshot flip anywhere",
    "one busy directory other-cluster anywhere",
    "one idle db deletion anywhere log-link",
    "one busy log other-cluster anywhere log-link",
    "one busy directory unmount anywhere log-link",
]
# A plain directory gets each harm of each file, and the other layouts get these.
HARMS_IN_ALL_LAYOUTS = [
    ("db", "flip", "head"),
    ("db", "deletion", "anywhere"),
    ("marker", "deletion", "anywhere"),
    ("all-snapshots", "flip", "anywhere"),
]
# In these, files move within a mount, across mounts, and across volumes.
LAYOUTS_WITH_STEPS = (PLAIN, "snapshots-bind", "log-volume")
# Each case reads all keys, so an old cluster makes the cases slow.
CASES_PER_CLUSTER = 30
WRONG = "WRONG"


def harms_of_files(state: str, layout: str) -> Iterator[tuple[str, str, str]]:
    if layout != PLAIN:
        yield from HARMS_IN_ALL_LAYOUTS
        return
    for file, harm in itertools.product(FILES, HARMS):
        places = ["anywhere"]
        if file == "db" and harm in HARMS_AT_AN_OFFSET:
            places = list(PLACES)
        elif harm == "read-error" and state in ("kill", "power-cut"):
            places = ["head", "anywhere"] if file == "db" else ["head"]
        yield from ((file, harm, place) for place in places)


def all_cases() -> Iterator[Case]:
    for layout, (cluster, states) in itertools.product(LAYOUTS, STATES.items()):
        for state in states:
            for file, harm, place in harms_of_files(state, layout):
                yield Case(cluster, state, file, harm, place, layout)
        if layout != NEARLY_FULL:
            for folder, arrival in itertools.product(FOLDERS, ARRIVALS):
                yield Case(cluster, "busy", folder, arrival, "anywhere", layout)
            yield Case(cluster, "busy", "directory", UNMOUNT, "anywhere", layout)
        if layout in LAYOUTS_WITH_STEPS:
            # A lone member can't return if it is killed on damaged files.
            moments = MOMENTS if cluster == "three" else ["start"]
            for state, moment in itertools.product(("kill", "power-cut"), moments):
                yield Case(cluster, state, "db", EACH_STEP, moment, layout)


def play_on_one_cluster(waiting: list[tuple[Case, int]], outcomes: Counter[str]) -> float:
    """Takes cases from the list until one goes wrong. Returns the longest recovery in seconds."""
    cluster, layout = waiting[0][0].cluster, waiting[0][0].layout
    with tempfile.TemporaryDirectory() as directory, ExitStack() as cleanups:
        trial = DamageTrial(Path(directory), cleanups, MEMBERS[cluster], layout)
        # An overloaded machine can fail a write, and that must not fail CI.
        trial.allows_write_errors = "sample" in sys.argv
        trial.fill()
        for _ in range(CASES_PER_CLUSTER):
            if not waiting or (waiting[0][0].cluster, waiting[0][0].layout) != (cluster, layout):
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
