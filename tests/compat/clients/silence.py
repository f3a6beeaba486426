"""A member that is frozen or cut off closes no connection, and its callers must go on elsewhere.

`scripts/languages deaths` measures how soon they do.
"""

from drivers import Driver, Stage
from scenarios import BOTH, rule
from testbed import reserve_port, same
from victims import Victims


def begin_watches(stage: Stage) -> None:
    @stage.each
    def watches(one: Driver) -> None:
        one.send("watch", "news", name="news")
        one.expect("news", "snapshot")


def outlive(stage: Stage, victims: Victims, member: int, how: str) -> None:
    """Each client's waiter, candidate, watch and plain write go on while the member is silent."""
    members = victims.members
    stage.each(lambda one: one.wait_behind_operator("lock"))
    stage.each(lambda one: one.wait_behind_operator("lead"))
    key = f"{how[0]}{member}"
    with victims.dead(member, how):
        victims.until_others_serve()
        revision = members.api("PUT", "kv/news")["revision"]

        @stage.each
        def goes_on(one: Driver) -> None:
            same("the change", one.expect("news", "change"), [revision, 1])
            for job in BOTH:
                members.release(one.name(job))
                same("the token", one.expect(job, "acquired"), one.tokens[job])
            same("the write's error", one.write(key), "")
            for job in BOTH:
                one.send("finish", job)
                same("the lock's error", one.expect(job, "ended"), "")

    stage.each(lambda one: same("the key's version", one.version(key), 1))
    stage.each(lambda one: one.expect_none("news", "change"))


@rule(30)
def silent_leader(stage: Stage) -> None:
    members = stage.cluster(3)
    victims = Victims(members, stage.cleanups)
    members.start()
    stage.connect(members)
    begin_watches(stage)
    for how in ("frozen", "cut off"):
        outlive(stage, victims, members.leader(), how)


@rule(30)
def silent_follower(stage: Stage) -> None:
    """The clients reach only the followers, and each follower falls silent in turn."""
    members = stage.cluster(3)
    victims = Victims(members, stage.cleanups)
    members.advertised = [f"127.0.0.1:{reserve_port(stage.cleanups)}" for _ in members.all]
    members.start()
    followers = sorted(set(members.all) - {members.leader()})
    addresses = ",".join(members.proxy.addresses[member] for member in followers)
    stage.connect(members, RINGFENCE_ENDPOINTS=addresses)
    begin_watches(stage)
    for how in ("frozen", "cut off"):
        for member in followers:
            outlive(stage, victims, member, how)
