"""The rules that every client must keep, as docs/retries.md lists them.

A sleep here only gives a fault time to show. No scenario needs anything to happen within one.
"""

import json
import os
import re
import shutil
import signal
import subprocess
import time
from collections.abc import Callable
from functools import partial

from balancers import begin_behind, hidden_cluster
from drivers import Driver, Stage, varint
from testbed import PATIENCE_S, same, until
from testbed.members import Members

SCENARIOS: dict[str, Callable[[Stage], None]] = {}
# A lock, and a leadership.
BOTH = ("lock", "lead")
# For leases that must run out, and for one that must survive faults on a busy machine.
TTL_S, SURVIVING_TTL_S = 12, 18


def rule(number: int) -> Callable[[Callable[[Stage], None]], None]:
    return lambda scenario: SCENARIOS.update({f"{number}-{scenario.__name__}": scenario})


def rule_behind_proxies(number: int) -> Callable[[Callable[[str, Stage], None]], None]:
    return lambda scenario: SCENARIOS.update(
        {
            f"{number}-{scenario.__name__}_{program}": partial(scenario, program)
            for program in ("nginx", "haproxy")
        }
    )


@rule(1)
def cut_off(stage: Stage) -> None:
    members = stage.begin()
    stage.each(lambda one: one.hold(*BOTH, ttl=TTL_S * 1000))
    # The last renewal's answer comes late, which fools a client that counts from the answer.
    members.proxy.hold_answers()
    time.sleep(TTL_S * 0.4)
    members.proxy.cut()
    time.sleep(TTL_S * 0.35)
    members.proxy.pass_answers()

    @stage.each
    def stops_first(one: Driver) -> None:
        for job in BOTH:
            members.take(one.name(job))
            same("the check beside a successor", one.check(job), False)
        one.loses(*BOTH)


@rule(2)
def paused(stage: Stage) -> None:
    members = stage.begin()

    @stage.each
    def sleeps(one: Driver) -> None:
        one.hold(*BOTH, ttl=TTL_S * 1000)
        one.process.send_signal(signal.SIGSTOP)
        for job in BOTH:
            members.take(one.name(job))
            one.send("check", job)

    members.proxy.cut()

    @stage.each
    def wakes(one: Driver) -> None:
        one.process.send_signal(signal.SIGCONT)
        same("the first checks", [one.expect(job, "held") for job in BOTH], [False, False])


def rob(one: Driver, *jobs: str) -> None:
    for job in jobs:
        one.members.release(one.name(job))
        one.loses(job)


def compact(members: Members) -> None:
    members.api("PUT", "kv/filler")
    members.cli("kv", "compact", str(members.api("PUT", "kv/filler")["revision"]))


@rule(3)
def forced_release(stage: Stage) -> None:
    members = stage.begin()
    stage.each(lambda one: one.hold(*BOTH, "unseen", "kept"))
    stage.each(lambda one: rob(one, *BOTH))
    members.proxy.cut()
    members.proxy.disconnect()
    stage.each(lambda one: members.release(one.name("unseen")))
    compact(members)
    members.proxy.heal()
    stage.each(lambda one: one.loses("unseen"))
    time.sleep(1)
    stage.each(lambda one: one.still_holds("kept"))


@rule(3)
def resumed_lock_watch(stage: Stage) -> None:
    members = stage.begin()
    stage.each(lambda one: one.hold(*BOTH))
    revision = members.api("PUT", "kv/filler")["revision"]
    # A WatchCreate has the key, and then the start revision.
    claims = members.cli("kv", "list", "")
    start = b"\x28" + varint(revision + 1)

    def resumes_at_the_present(one: Driver) -> bool:
        keys = re.findall(rf'"({one.client}-l\w+/[^"]+)"', claims)
        same("the claims' keys", len(set(keys)), len(BOTH))
        return all(key.encode() + start in members.proxy.heard for key in keys)

    for _ in range(PATIENCE_S // 8):
        # Each client learns of its watches' progress within five seconds.
        time.sleep(7)
        members.proxy.disconnect()
        time.sleep(1)
        if all(map(resumes_at_the_present, stage.drivers)):
            break
    stage.each(lambda one: same("it resumes at the present", resumes_at_the_present(one), True))
    members.proxy.cut()
    members.proxy.disconnect()
    stage.each(lambda one: members.release(one.name("lock")))
    stage.each(lambda one: members.release(one.name("lead")))
    members.proxy.heal()
    stage.each(lambda one: one.loses(*BOTH))


@rule(3)
def forced_release_without_read_right(stage: Stage) -> None:
    members = stage.cluster()
    members.start()
    members.add_user("app", "--lock *")
    members.enforce_roles()
    stage.connect(members, RINGFENCE_CREDENTIALS=str(members.login("app")))
    stage.each(lambda one: one.hold(*BOTH))
    time.sleep(2)
    stage.each(lambda one: one.still_holds(*BOTH))
    stage.each(lambda one: rob(one, *BOTH))


@rule(4)
def hung_member(stage: Stage) -> None:
    members = stage.begin(3)
    stage.each(lambda one: one.hold(*BOTH, ttl=SURVIVING_TTL_S * 1000))
    leader = members.leader()
    for member in sorted(members.all, key=lambda member: member != leader):
        members.hang(member, SURVIVING_TTL_S)
        # Otherwise the next hang would leave no majority.
        members.until_caught_up(member)
        stage.each(lambda one: one.still_holds(*BOTH))


@rule(4)
def hung_member_behind_a_balancer(stage: Stage) -> None:
    members = hidden_cluster(stage, 1)
    stage.connect(members)
    stage.each(lambda one: one.hold(*BOTH, ttl=SURVIVING_TTL_S * 1000))
    members.proxy.freeze()
    time.sleep(SURVIVING_TTL_S + 1)
    stage.each(lambda one: one.still_holds(*BOTH))


@rule_behind_proxies(4)
def hung_member_behind(program: str, stage: Stage) -> None:
    """The member never wakes, and the proxy cuts no call, so only the client can move on."""
    members, address = begin_behind(stage, program, timeout_s=3600)
    waits = ("lead", "first", "second", "third")
    members.take("observed")
    observers = [stage.directory / f"observer{number}.log" for number in range(4)]
    for log in observers:
        words = ["--json", f"--endpoints={address}", "elect", "observe", "observed"]
        with log.open("w") as out:
            command = [os.environ["RINGFENCE_CLI"], *words]
            process = subprocess.Popen(command, env=members.environment, stdout=out)
        stage.cleanups.enter_context(process)
        stage.cleanups.callback(process.kill)
    until("the observers have begun", lambda: all(log.read_text() for log in observers))

    @stage.each
    def begins(one: Driver) -> None:
        one.hold("lock", ttl=SURVIVING_TTL_S * 1000)
        for job in waits:
            one.wait_behind_operator(job)
            one.send("watch", f"{job}-key")
            one.expect(f"{job}-key", "snapshot")

    # The operator uses the first member.
    members.processes[1 if members.leader() == 2 else 2].send_signal(signal.SIGSTOP)
    members.release("observed")

    @stage.each
    def goes_on(one: Driver) -> None:
        for job in waits:
            members.release(one.name(job))
        changes = [members.api("PUT", f"kv/{one.name(job)}-key")["revision"] for job in waits]
        for job, revision in zip(waits, changes, strict=True):
            same("the token", one.expect(job, "acquired"), one.tokens[job])
            same("the change", one.expect(f"{job}-key", "change"), [revision, 1])
        time.sleep(SURVIVING_TTL_S / 2)
        one.still_holds("lock")

    until("all observers know", lambda: all('"leader":null' in o.read_text() for o in observers))


@rule(4)
def narrow_link(stage: Stage) -> None:
    members = stage.begin(3)
    stage.each(lambda one: one.hold("lock", ttl=SURVIVING_TTL_S * 1000))
    members.proxy.bytes_per_second = rate = 50_000

    @stage.each
    def transfers_for_a_whole_lease(one: Driver) -> None:
        same("the write", one.put("lock", one.name("large"), "x" * rate * SURVIVING_TTL_S), "")
        one.send("watch", "large")
        same("the snapshot's keys", one.expect("large", "snapshot"), 1)
        one.still_holds("lock")


@rule(4)
def watches_resume_in_turns(stage: Stage) -> None:
    members = stage.begin()
    proxy, jobs = members.proxy, [f"herd/{number}/" for number in range(150)]

    @stage.each
    def watches(one: Driver) -> None:
        for job in jobs:
            one.send("watch", job)
            one.expect(job, "snapshot")

    begun, before = time.monotonic(), len(proxy.heard)
    proxy.mute("-herd/")
    proxy.disconnect()

    @stage.each
    def waits_for_answers(one: Driver) -> None:
        def resumed() -> int:
            sent = [bytes(proxy.heard[before:])]
            # These two use one connection. When they leave a silent one, they cancel its watches.
            if one.client in ("go", "java"):
                sent = [bytes(data) for data in list(proxy.unanswered.values())]
            key = one.name(r"herd/\d+/").encode()
            return max((len(set(re.findall(key, data))) for data in sent), default=0)

        until("a watch resumes", resumed)
        time.sleep(1)
        # A client may give up an unanswered stream after three seconds, and open another.
        count, turns = resumed(), 1 + (time.monotonic() - begun) // 3
        same(f"{count} watches at once are few enough", count <= 128 * turns, True)

    proxy.deliver_trapped()

    @stage.each
    def misses_nothing(one: Driver) -> None:
        puts = [{"put": {"key": one.name(job), "value": ""}} for job in jobs[::10]]
        revision = json.loads(members.cli("kv", "txn", given=json.dumps({"then": puts})))[
            "revision"
        ]
        for job in jobs[::10]:
            same("the change", one.expect(job, "change"), [revision, 1])


@rule(4)
def rolling_restart(stage: Stage) -> None:
    """RINGFENCED_BEFORE names an older server, which makes the first round an upgrade."""
    members = stage.cluster(3)
    members.program = os.environ.get("RINGFENCED_BEFORE", members.program)
    members.start()
    stage.connect(members)
    stage.each(lambda one: one.hold(*BOTH, ttl=SURVIVING_TTL_S * 1000))
    members.program = os.environ["RINGFENCED"]
    for how in (signal.SIGTERM, signal.SIGKILL):
        for member in members.all:
            members.stop(member, how=how)
            time.sleep(1)
            members.start(member)
    members.stop(members.leader())
    time.sleep(SURVIVING_TTL_S)
    stage.each(lambda one: one.still_holds(*BOTH))


@rule(5)
def late_attempt(stage: Stage) -> None:
    members = stage.begin()
    proxy = members.proxy

    def deliver() -> None:
        stage.each(
            lambda one: same(
                "idle traps", [text for text in proxy.traps if one.client.encode() in text], []
            )
        )
        proxy.deliver_trapped()
        until("the late requests have arrived", lambda: not proxy.trapped)
        time.sleep(1)

    @stage.each
    def claims(one: Driver) -> None:
        proxy.trap(one.name("free"))
        one.hold("free")

    deliver()

    @stage.each
    def waits(one: Driver) -> None:
        # The first request only queues the claim, and the second one waits.
        proxy.trap(one.name("taken"), skip=1)
        one.wait_behind_operator("taken")
        until("the wait is trapped", lambda: one.name("taken").encode() not in proxy.traps)
        members.release(one.name("taken"))
        one.tokens["taken"] = one.expect("taken", "acquired")

    deliver()

    @stage.each
    def writes(one: Driver) -> None:
        proxy.trap(one.name("key"))
        for value in ("first", "second"):
            same("the write's error", one.put("free", one.name("key"), value), "")

    deliver()

    @stage.each
    def is_unharmed(one: Driver) -> None:
        one.still_holds("free", "taken")
        key = members.api("GET", f"kv/{one.name('key')}")
        same("the value and its version", (key["value"], key["version"]), ("second", 2))


def cancel(one: Driver, job: str) -> None:
    one.send("cancel", job)
    one.expect(job, "ended")


@rule(6)
def abandoned_wait(stage: Stage) -> None:
    members = stage.begin()

    @stage.each
    def gives_up(one: Driver) -> None:
        one.wait_behind_operator("plain")
        cancel(one, "plain")
        one.until_claims("plain", 1)
        one.send("lock", "plain", limit=1500)
        same("the timed wait failed", bool(one.expect("plain", "ended")), True)
        one.until_claims("plain", 1)
        one.wait_behind_operator("crossed")

    members.proxy.hold_answers()

    @stage.each
    def crosses_the_grant(one: Driver) -> None:
        one.send("lock", "free")
        members.release(one.name("crossed"))
        time.sleep(0.5)
        cancel(one, "crossed")
        cancel(one, "free")

    members.proxy.heal()

    @stage.each
    def leaves_nothing(one: Driver) -> None:
        one.until_claims("crossed", 0)
        one.until_claims("free", 0)
        one.wait_behind_operator("outage")

    members.stop()
    stage.each(lambda one: cancel(one, "outage"))
    members.start()
    stage.each(lambda one: one.until_claims("outage", 1))


@rule(7)
def place_in_the_queue(stage: Stage) -> None:
    members = stage.begin(3)
    stage.each(lambda one: one.wait_behind_operator("lock"))
    for how in (signal.SIGKILL, signal.SIGTERM):
        time.sleep(1)
        members.stop(leader := members.leader(), how=how)
        time.sleep(2)
        members.start(leader)
    stage.each(lambda one: members.release(one.name("lock")))
    stage.each(lambda one: same("the token", one.expect("lock", "acquired"), one.tokens["lock"]))


@rule_behind_proxies(7)
def place_behind(program: str, stage: Stage) -> None:
    members, _ = begin_behind(stage, program, timeout_s=18)
    stage.each(lambda one: one.wait_behind_operator("lock"))
    stage.each(lambda one: one.wait_behind_operator("lead"))
    time.sleep(33)

    @stage.each
    def has_its_place(one: Driver) -> None:
        for job in BOTH:
            members.release(one.name(job))
            same("the token", one.expect(job, "acquired"), one.tokens[job])


def takes_over(one: Driver, finishing: str, following: str) -> None:
    one.send("finish", finishing)
    same("the token grew", one.expect(following, "acquired") > one.tokens[finishing], True)


@rule(8)
def two_contenders(stage: Stage) -> None:
    stage.begin()

    @stage.each
    def take_turns(one: Driver) -> None:
        for job in BOTH:
            one.hold(job)
            one.send(job, f"second-{job}", name=one.name(job))
            one.until_claims(job, 2)
            time.sleep(0.5)
            one.expect_none(f"second-{job}", "acquired")
            takes_over(one, job, f"second-{job}")
            same("the release's error", one.expect(job, "ended"), "")


@rule(9)
def running_work(stage: Stage) -> None:
    stage.begin()

    @stage.each
    def waits_for_the_work(one: Driver) -> None:
        one.hold(*BOTH)
        rob(one, "lead")
        time.sleep(2)
        one.expect_none("lead", "acquired")
        takes_over(one, "lead", "lead")
        one.send("finish", "lead")
        one.expect("lead", "ended")
        one.send("close")
        time.sleep(3)
        same("the claims after a close", one.claims("lock"), [one.tokens["lock"]])
        one.send("finish", "lock")
        one.until_claims("lock", 0)
        one.expect("", "closed")


@rule(10)
def full_outage(stage: Stage) -> None:
    members = stage.begin(3)
    stage.each(lambda one: one.hold("lead", ttl=TTL_S * 1000))
    members.stop()
    stage.each(lambda one: one.loses("lead"))
    stage.each(lambda one: one.send("finish", "lead"))
    time.sleep(2)
    members.start()
    stage.each(
        lambda one: same(
            "the token grew", one.expect("lead", "acquired") > one.tokens["lead"], True
        )
    )


def begin_watches(stage: Stage, members: Members) -> None:
    revision = members.api("PUT", "kv/config/first")["revision"]

    @stage.each
    def watches(one: Driver) -> None:
        one.send("watch", "state", name="config/")
        one.send("watch", "changes", name="config/", after=revision - 1)
        same("the first snapshot's keys", one.expect("state", "snapshot"), 1)
        same("the first change", one.expect("changes", "change"), [revision, 1])


def starts_over(one: Driver, keys: int) -> None:
    same("the end of the watch", one.expect("changes", "ended"), "compacted")
    same("the new snapshot's keys", one.expect("state", "snapshot"), keys)
    one.expect_none("changes", "change")


@rule(11)
def resumed_watch(stage: Stage) -> None:
    members = stage.begin()
    members.api("PUT", "kv/filler")
    begin_watches(stage, members)
    history = []
    for step in range(12):
        keys = [f"config/{step}-{key}-".ljust(3000, "x") for key in range(120)]
        txn = json.dumps({"then": [{"put": {"key": key, "value": ""}} for key in keys]})
        history.append([json.loads(members.cli("kv", "txn", given=txn))["revision"], len(keys)])
        if step % 4 == 1:
            members.proxy.disconnect()
        elif step == 6:
            members.stop()
            members.start()
    # This revision is larger than a message may be.
    history.append([members.api("DELETE", "kv/config/?all")["revision"], 12 * 120 + 1])
    members.proxy.disconnect()

    @stage.each
    def saw_all(one: Driver) -> None:
        for job in ("state", "changes"):
            for change in history:
                same("the next change", one.expect(job, "change"), change)
        one.expect_none("state", "snapshot")

    members.proxy.cut()
    members.proxy.disconnect()
    members.api("PUT", "kv/config/missed")
    compact(members)
    members.proxy.heal()
    stage.each(lambda one: starts_over(one, keys=1))


def swap_disk(stage: Stage, members: Members, swap: Callable[[], object]) -> None:
    stage.each(lambda one: one.hold("lock"))
    # The clients' own writes must not bring the revision back to where it was.
    for _ in range(50):
        members.api("PUT", "kv/filler")
    begin_watches(stage, members)
    members.stop()
    shutil.rmtree(members.data(0))
    swap()
    members.start()

    @stage.each
    def notices(one: Driver) -> None:
        one.loses("lock")
        starts_over(one, keys=0)
        one.hold("new")


@rule(12)
def replaced_cluster(stage: Stage) -> None:
    swap_disk(stage, stage.begin(), lambda: None)


@rule(12)
def cluster_went_back(stage: Stage) -> None:
    members = stage.begin()
    stage.each(lambda one: one.hold("older"))
    members.stop()
    copy = shutil.copytree(members.data(0), stage.directory / "copy")
    members.start()
    swap_disk(stage, members, lambda: shutil.move(copy, members.data(0)))
    stage.each(lambda one: one.still_holds("older"))


@rule(13)
def renewed_token(stage: Stage) -> None:
    members = stage.cluster()
    members.start()
    members.add_user("app", "--lock * --read * --write app/*")
    members.enforce_roles()
    stage.connect(members, RINGFENCE_CREDENTIALS=str(members.login("app")))
    stage.each(lambda one: one.hold("lock"))
    stage.each(
        lambda one: same("the refusal names the key", "secret" in one.put("lock", "secret"), True)
    )
    members.cli("user", "password", "app", members.password("second password"))
    stage.each(lambda one: same("the old token fails", bool(one.put("lock", "app/key")), True))
    members.login("app", "second password")
    stage.each(lambda one: until("the new token works", lambda: not one.put("lock", "app/key")))
    stage.each(lambda one: rob(one, "lock"))


@rule(13)
def new_password(stage: Stage) -> None:
    members = stage.cluster()
    members.start()
    members.add_user("app", "--lock * --read *")
    members.enforce_roles()
    stage.connect(members, RINGFENCE_CREDENTIALS=str(members.login("app")))

    @stage.each
    def begins(one: Driver) -> None:
        one.hold(*BOTH, ttl=SURVIVING_TTL_S * 1000)
        members.take(one.name("standby"))
        one.send("lead", "standby")
        one.until_claims("standby", 2)

    members.cli("user", "password", "app", members.password("second password"))
    time.sleep(3)
    stage.each(lambda one: one.still_holds(*BOTH))
    stage.each(lambda one: rob(one, *BOTH))
    members.login("app", "second password")
    stage.each(lambda one: members.release(one.name("standby")))
    stage.each(lambda one: one.expect("standby", "acquired"))


@rule(13)
def withdrawn_right(stage: Stage) -> None:
    members = stage.cluster()
    members.start()
    members.add_user("app", "--lock * --read *")
    members.enforce_roles()
    stage.connect(members, RINGFENCE_CREDENTIALS=str(members.login("app")))
    stage.each(lambda one: one.hold("lead"))
    members.cli("role", "put", "app", "--read", "*")
    stage.each(lambda one: rob(one, "lead"))
    stage.each(lambda one: one.send("finish", "lead"))
    time.sleep(3)
    members.cli("role", "put", "app", "--lock", "*", "--read", "*")
    stage.each(lambda one: one.expect("lead", "acquired"))


@rule(13)
def renewed_certificate(stage: Stage) -> None:
    members = stage.cluster()
    members.require_certificates()
    members.start()
    for user in ("old", "new"):
        members.certify(user)
        members.add_user(user, f"--lock {user}/*")
    members.enforce_roles()
    stage.connect(members, **members.identity("old"))

    def may_lock(one: Driver, user: str) -> bool:
        one.send("lock", user, name=f"{user}/{one.client}")
        granted, ended = one.events(user, "acquired"), one.events(user, "ended")
        until("the claim has an answer", lambda: granted.qsize() + ended.qsize())
        if granted.qsize():
            one.send("finish", user)
        return not one.expect(user, "ended")

    stage.each(
        lambda one: same("the rights", [may_lock(one, "old"), may_lock(one, "new")], [True, False])
    )
    for kind in ("pem", "key"):
        (stage.directory / f"new.{kind}").replace(stage.directory / f"old.{kind}")
    time.sleep(2)
    members.proxy.disconnect()
    stage.each(lambda one: until("the new certificate works", lambda: may_lock(one, "new")))


@rule(14)
def nothing_remains(stage: Stage) -> None:
    members = stage.begin()

    @stage.each
    def closes(one: Driver) -> None:
        one.hold(*BOTH)
        one.send("watch", "watch")
        one.expect("watch", "snapshot")
        one.wait_behind_operator("wait")
        same("the driver counts threads", one.threads() > 0, True)
        for job in BOTH:
            one.send("finish", job)
            one.expect(job, "ended")
        one.send("close")
        one.expect("", "closed")
        one.until_claims("wait", 1)
        until("no thread remains", lambda: not one.threads())

    until("no connection remains", lambda: not members.proxy.clients)
