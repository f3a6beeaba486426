"""Nine of the manual's holders share a lock through haproxy, while members are killed or paused."""

import itertools
import json
import os
import subprocess
import time
from typing import Any

import builds
from balancers import begin_behind
from drivers import Stage
from testbed import Failed, same
from testbed.members import Members

PROGRAMS, NAME = 9, "shared"
# The longest time between two holds. A majority runs all the time.
IDLE_S_MAX = 5


def disturb(members: Members, seconds: int) -> None:
    """Kills and pauses leaders and followers in turn, each for 40 seconds."""
    end = time.monotonic() + seconds
    for kills, hits_leader in itertools.cycle(itertools.product((False, True), repeat=2)):
        time.sleep(5)
        if (away_s := min(40, end - time.monotonic())) <= 0:
            return
        member = (members.leader() + (not hits_leader)) % len(members.all)
        role, fault = "leader" if hits_leader else "follower", "killed" if kills else "paused"
        print(f"{time.monotonic():.1f}: the {role} is {fault}", flush=True)
        if kills:
            members.stop(member)
            time.sleep(away_s)
            members.start(member)
        else:
            members.hang(member, away_s)
        members.until_caught_up(member)


def claims(members: Members, before: int) -> set[int]:
    """Returns the tokens of all claims that the lock has had, up to a token."""
    command = [os.environ["RINGFENCE_CLI"], "--json", "watch", f"{NAME}/", "--from", "1"]
    variables = members.environment | members.operator
    with subprocess.Popen(command, env=variables, stdout=subprocess.PIPE) as watch:
        assert watch.stdout
        events = itertools.takewhile(
            lambda it: it["revision"] < before, map(json.loads, watch.stdout)
        )
        tokens = {event["revision"] for event in events if event["event"] == "put"}
        watch.kill()
    return tokens


def share(stage: Stage, seconds: int) -> None:
    members, address = begin_behind(stage, "haproxy", timeout_s=50, plain=True)
    logs = [stage.directory / f"holder{number}.log" for number in range(PROGRAMS)]
    for log in logs:
        with log.open("w") as out:
            command = [*builds.on_stubs("contender.py"), address, NAME]
            process = subprocess.Popen(command, env=members.environment, stdout=out)
        stage.cleanups.enter_context(process)
        stage.cleanups.callback(process.kill)
    disturb(members, seconds)

    ended = time.monotonic()
    tries = [[json.loads(line) for line in log.read_text().splitlines()] for log in logs]
    same("the programs without a turn", tries.count([]), 0)
    known = {one["token"] for own in tries for one in own}
    # A program reports a try at its end, so a later unknown token may be that of a running try.
    last = min(max(one["token"] for one in own) for own in tries)
    holds: list[Any] = [one for own in tries for one in own if one["checked"]]
    holds.sort(key=lambda hold: hold["token"])
    late = claims(members, last) - known
    idle: dict[bool, list[float]] = {False: [], True: []}
    for before, after in itertools.pairwise(holds):
        if after["began"] <= before["checked"]:
            raise Failed(f"two holds overlap: {before} and {after}")
        is_late = any(before["token"] < token < after["token"] for token in late)
        idle[is_late].append(after["began"] - before["checked"])
    idle[False].append(ended - holds[-1]["checked"])
    turns = [sum(1 for one in own if one["checked"]) for own in tries]
    print(
        f"{len(holds)} holds, {min(turns)} to {max(turns)} for each program; "
        f"{sum(one['lost'] for own in tries for one in own)} claims lost; "
        f"idle for at most {max(idle[False]):.1f} s; "
        f"late first calls idled the lock {len(idle[True])} times"
    )
    same("the programs that missed turns", [one for one in turns if one < max(turns) * 0.8 - 1], [])
    same("the long idle times", [round(one, 1) for one in idle[False] if one > IDLE_S_MAX], [])
