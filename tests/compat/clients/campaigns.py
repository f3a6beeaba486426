"""The rules for a service: its campaign, its nested locks, its jobs and its exit."""

import re

from drivers import Driver, Stage
from scenarios import BOTH, rule
from testbed import PATIENCE_S, same, until

# The timeout and inner TTL for work that an outage must end.
SHORT_MS = 3000


@rule(15)
def lost_nested_lock(stage: Stage) -> None:
    members = stage.begin()

    @stage.each
    def campaigns_again(one: Driver) -> None:
        for step in ("lock", "once"):
            one.send("serve", step, value=step)
            first = one.expect(step, "acquired")
            one.expect(step, "working")
            members.release(one.name(f"{step}-job"))
            same("the token grew", one.expect(step, "acquired") > first, True)
            one.expect(step, "working")

    @stage.each
    def stops_after_a_swallowed_loss(one: Driver) -> None:
        one.send("serve", "swallow", value="swallow")
        one.expect("swallow", "acquired")
        members.release(one.name("swallow"))
        one.expect("swallow", "acquired")
        one.expect_none("swallow", "ended")

    @stage.each
    def passes_the_applications_error_on(one: Driver) -> None:
        one.send("serve", "fail", value="fail")
        same("the caller got the error", "the job failed" in one.expect("fail", "ended"), True)
        one.until_claims("fail", 0)


@rule(15)
def outage_within_a_term(stage: Stage) -> None:
    members, steps = stage.begin(), ("lock", "once", "read")

    @stage.each
    def begins(one: Driver) -> None:
        for step in steps:
            one.send("serve", step, value=step, limit=SHORT_MS)
            one.expect(step, "working")

    # On a busy machine, terms also end without the outage.
    def working(one: Driver) -> list[int]:
        return [one.count(step, "acquired") - one.count(step, "stopped") for step in steps]

    members.stop()
    stage.each(lambda one: until("all work has stopped", lambda: not any(working(one))))
    members.start()
    stage.each(lambda one: until("all work runs again", lambda: all(working(one))))


@rule(16)
def once(stage: Stage) -> None:
    members = stage.begin()

    def mark(name: str) -> str:
        return str(members.api("GET", f"kv/{name}~once")["value"].split()[0])

    def outcomes(name: str) -> list[str]:
        def holds() -> list[dict[str, str]]:
            return list(members.api("GET", f"browse/lock?name={name}")["history"])

        until("the history has both attempts", lambda: len(holds()) >= 2)
        return ["lost" if hold["lost"] else hold["outcome"] for hold in reversed(holds())]

    @stage.each
    def repeats_an_unfinished_job(one: Driver) -> None:
        for how in ("fail", "cancel", "lose"):
            one.send("once", how)
            one.expect(how, "acquired")
            if how == "lose":
                members.release(one.name(how))
            else:
                one.send(how, how)
            # The job returns normally, although it was told to stop.
            one.send("finish", how)
            same(f"the call fails at `{how}`", bool(one.expect(how, "ended")), True)
            one.send("once", how)
            one.expect(how, "acquired")
            same("the mark", mark(one.name(how)), "running")
            one.send("finish", how)
            same("the second call ran", one.expect(how, "ran"), True)
            same("the mark", mark(one.name(how)), "done")
            expected = ["lost" if how == "lose" else "failed", "succeeded"]
            same(f"the history of `{how}`", outcomes(one.name(how)), expected)
        members.cli("once", one.name("fail"), "--", "false")

    members.cli("once", "shell", "--", "true")
    members.take("fleet")

    @stage.each
    def queues(one: Driver) -> None:
        one.send("once", "shell", name="shell")
        same("it repeats the shell's run", one.expect("shell", "ran"), False)
        one.send("once", "fleet", name="fleet")

    until("all wait", lambda: len(members.queue("fleet")) > len(stage.drivers))
    members.release("fleet")

    @stage.each
    def takes_its_turn(one: Driver) -> None:
        until("its turn has come", lambda: one.count("fleet", "acquired", "ended"))
        if has_job := bool(one.count("fleet", "acquired")):
            one.send("finish", "fleet")
        same("the result", one.expect("fleet", "ran"), has_job)

    same("the fleet's runs", sum(one.count("fleet", "acquired") for one in stage.drivers), 1)


@rule(16)
def memory_of_runs(stage: Stage) -> None:
    """A run stays for ever, however many keys begin like its name."""
    members = stage.begin()
    puts = [f"--then=put migrate/20270109/{tenant}~once done" for tenant in range(1001)]
    for first in range(0, len(puts), 111):
        members.cli("kv", "txn", *puts[first : first + 111])

    def days_kept(one: Driver, name: str) -> float | None:
        one.send("once", name, name=name)
        one.expect(name, "acquired")
        one.send("finish", name)
        same(f"{name} ran", one.expect(name, "ran"), True)
        until("the lock is free", lambda: not members.queue(name))
        if session := members.api("GET", f"kv/{name}~once")["session"]:
            return float(members.api("GET", f"sessions/{session}")["ttl_ms"] / 86_400_000)
        return None

    @stage.each
    def keeps_its_run(one: Driver) -> None:
        same("the days of a later run", days_kept(one, f"migrate/20270109/{one.client}"), None)


@rule(17)
def deploy(stage: Stage) -> None:
    members = stage.begin()

    @stage.each
    def leaves_no_claim(one: Driver) -> None:
        members.take(one.name("service-standby"))
        one.send("deploy", "service")
        one.expect("service", "acquired")
        until("the standby waits", lambda: one.awaited_token("service-standby"))
        one.may_exit = True
        one.send("finish", "service")
        same("the exit code", one.process.wait(PATIENCE_S), 0)
        one.until_claims("service", 0)
        one.until_claims("service-standby", 1)


@rule(17)
def expired_login(stage: Stage) -> None:
    members = stage.cluster()
    members.start()
    members.add_user("app", "--lock * --read * --write *")
    members.enforce_roles()
    token = members.login("app")
    stage.connect(members, RINGFENCE_CREDENTIALS=str(token))
    stage.each(lambda one: one.hold(*BOTH))
    members.cli("login", "app", members.password("first password"), "--for=1s", "--out", token)

    @stage.each
    def releases(one: Driver) -> None:
        until("the login has expired", lambda: one.put("lock", "key"))
        for job in BOTH:
            one.send("finish", job)
            one.until_claims(job, 0)


@rule(18)
def nested_shared_lock(stage: Stage) -> None:
    stage.begin()

    @stage.each
    def warns(one: Driver) -> None:
        one.send("reenter", "schema")
        one.expect("schema", "acquired")
        one.send("lock", "writer", name=one.name("schema"))
        one.until_claims("schema", 2)
        one.send("finish", "schema")
        # The log's other lines with this name are commands, in JSON.
        warning = re.compile(rf"^[^{{\n].*{one.name('schema')}", re.MULTILINE)
        until("the client warns", lambda: warning.search(one.output()))
