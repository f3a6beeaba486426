"""Writes through the client itself, without a lock or a session of the program's."""

import json

from drivers import Driver, Stage
from scenarios import rule
from testbed import same, until
from testbed.members import Members
from victims import Victims

# A session's window has 64 numbers.
CROWD = 150


def is_unknown(error: str) -> bool:
    return "unknown" in error.lower() or "not known" in error


def lose_answers(stage: Stage, members: Members) -> None:
    """Each client's write takes effect, and its member dies before the answer arrives."""
    members.proxy.mute("-unanswered")

    @stage.each
    def writes(one: Driver) -> None:
        one.send("write", "unanswered", value="")
        until("the write has taken effect", lambda: one.version("unanswered"))

    members.stop()
    members.proxy.disconnect()
    members.start()
    members.proxy.deliver_trapped()


@rule(31)
def lost_answer(stage: Stage) -> None:
    members = stage.begin()
    lose_answers(stage, members)

    @stage.each
    def has_one_effect(one: Driver) -> None:
        same("the write's error", one.expect("unanswered", "written"), "")
        same("the key's version", one.version("unanswered"), 1)
        for _ in range(CROWD):
            one.send("write", "crowd", value="")
        same("the errors", {one.expect("crowd", "written") for _ in range(CROWD)}, {""})
        same("the crowd's version", one.version("crowd"), CROWD)


@rule(31)
def dying_leader(stage: Stage) -> None:
    """A leader that comes back still has the first copy of each write."""
    members = stage.cluster(3)
    victims = Victims(members, stage.cleanups)
    members.start()
    stage.connect(members)
    deaths = ("frozen", "cut off")
    for how in deaths:
        # Each client then has its session, and knows the leader.
        stage.each(lambda one: same("the first write's error", one.write("first"), ""))
        with victims.dead(members.leader(), how):
            stage.each(lambda one: same("the write's error", one.write("key"), ""))
    stage.each(lambda one: same("the key's version", one.version("key"), len(deaths)))


@rule(31)
def without_numbers(stage: Stage) -> None:
    members = stage.cluster()
    members.start()
    stage.connect(members, RINGFENCE_NUMBERED_WRITES=" Off ")
    stage.each(lambda one: same("the write's error", one.write("key"), ""))
    same("the sessions", members.api("GET", "sessions")["sessions"], [])
    lose_answers(stage, members)

    @stage.each
    def is_not_repeated(one: Driver) -> None:
        error = one.expect("unanswered", "written")
        same(f"`{error}` is an unknown outcome", is_unknown(error), True)
        same("the key's version", one.version("unanswered"), 1)


def put_all(members: Members, keys: list[str], size: int) -> None:
    txn = {"then": [{"put": {"key": key, "value": "x" * size}} for key in keys]}
    members.cli("kv", "txn", given=json.dumps(txn))


def restart_with_room(members: Members, mebibytes: int) -> None:
    members.stop()
    members.own_flags[0] = [f"--state-bytes-max={mebibytes << 20}"]
    members.start()


@rule(31)
def full_state(stage: Stage) -> None:
    """The cluster first refuses the clients' sessions, and then their writes in those sessions."""
    members = stage.begin()
    jobs = [f"{number}-{job}" for number in (1, 2) for job in ("shrunk", "deleted")]
    put_all(members, [one.name(job) for one in stage.drivers for job in jobs], 10)
    for key in ("first filler", "second filler"):
        put_all(members, [key], 700_000)

    def makes_room(one: Driver, shrunk: str, deleted: str) -> None:
        # The first write may meet the connection that the restart has broken.
        until("a new key is refused", lambda: not is_unknown(one.write("new")))
        same("the new key's version", one.version("new"), 0)
        same("the put's error", one.write(shrunk, "x"), "")
        one.send("delete", deleted)
        same("the deletion's error", one.expect(deleted, "written"), "")
        same("the versions", [one.version(shrunk), one.version(deleted)], [2, 0])

    restart_with_room(members, 1)
    stage.each(lambda one: makes_room(one, *jobs[:2]))
    restart_with_room(members, 100)
    stage.each(lambda one: until("there is room", lambda: not one.write("room")))
    restart_with_room(members, 1)
    stage.each(lambda one: makes_room(one, *jobs[2:]))
