"""See `run`."""

from __future__ import annotations

import os
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import NamedTuple

from cases import CALLERS, COMMANDS, TABLE
from events import EVENTS
from testbed import Failed, reserve_port, same
from testbed.members import Members
from trial import Trial

# Most cases only wait for a lease to end.
CASES_AT_ONCE = 6


class Case(NamedTuple):
    tool: str
    caller: str
    command: str
    event: str


def all_cases() -> list[Case]:
    cases = []
    for tool, caller, command, *events in map(str.split, TABLE.strip().splitlines()):
        for event in events:
            tools = [tool, "flock"] if tool == "lock" and EVENTS[event].has_control else [tool]
            cases += [Case(one, caller, command, event) for one in tools]
    return cases


def passes(members: Members, is_strict: bool, case: Case) -> bool:
    event = EVENTS[case.event]
    with ExitStack() as cleanups:
        home = Path(tempfile.mkdtemp(prefix="job", dir=members.directory))
        trial = Trial(home, members, cleanups, case.tool)
        try:
            trial.start(CALLERS[case.caller], *COMMANDS[case.command], event.options)
            event.play(trial)
            if is_strict and case.tool != "flock":
                same("steps beside the rival", trial.steps_beside_rival, 0)
        except Failed as error:
            report = [f"{' '.join(case)}: FAILED: {error}", repr(trial.shell.read()[-600:])]
            print("\n    ".join([*report, *map(str, trial.shell.descendants())]))
            return False
    print(f"{' '.join(case)}: ok")
    return True


def main() -> None:
    is_strict = "--strict" in sys.argv
    words = set(sys.argv[1:]) - {"--list", "--strict"}
    cases = [case for case in all_cases() if words <= set(case)]
    cases = [case for case in cases if is_strict or case.event != "busy"]
    if not cases:
        sys.exit("No case has all these words. --list shows the names.")
    if "--list" in sys.argv:
        print(*map(" ".join, cases), sep="\n")
        return
    with tempfile.TemporaryDirectory() as directory, ExitStack() as cleanups:
        home = Path(directory).resolve()
        home.chmod(0o755)
        (home / "ringfence").symlink_to(Path(os.environ["RINGFENCE_CLI"]).resolve())
        (home / "launch").write_text('#!/bin/sh\nexec bash "$0.sh" "$@"\n')
        (home / "launch").chmod(0o755)
        members = Members(home, 1, cleanups)
        # Nothing listens there, so no job can go around its proxy.
        members.advertised = [f"127.0.0.1:{reserve_port(cleanups)}"]
        members.start()
        with ThreadPoolExecutor(CASES_AT_ONCE) as pool:
            results = list(pool.map(partial(passes, members, is_strict), cases))
    print(f"{results.count(True)} passed, {results.count(False)} failed")
    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
