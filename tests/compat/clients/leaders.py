"""The rules for a leader that runs unattended: its stop, its progress, its calls and its status."""

import re
import time
from functools import partial

from drivers import Driver, Stage
from losses import expect_cause
from scenarios import TTL_S, rule
from testbed import same, until

# A busy machine doesn't pause a driver for this long.
IDLE_S = 6


@rule(26)
def only_its_own_stop(stage: Stage) -> None:
    stage.begin()

    @stage.each
    def goes_on(one: Driver) -> None:
        for job in ("abort", "crash"):
            one.send("serve", job, value=job, on_error="continue")
        for job in ("abort", "crash"):
            for _ in range(3):
                one.expect(job, "acquired")
            same(f"`{job}` has a last error", bool(one.status(job)[1]), True)
            until("the log names the election", partial(one.has_logged, one.name(job)))

    @stage.each
    def logs_the_end(one: Driver) -> None:
        one.send("serve", "fail", value="fail")
        one.expect("fail", "ended")
        words = ("has ended", one.name("fail"), "the job failed")
        until("the log has the election and the cause", lambda: one.has_logged(*words))


@rule(27)
def idle_leader(stage: Stage) -> None:
    members, signs = stage.begin(), ("progress", "check", "sleep", "write")

    @stage.each
    def begins(one: Driver) -> None:
        for job in (*signs, "stall"):
            ttl_s = TTL_S if job == "stall" else 3600
            one.send("serve", job, value=job, idle=IDLE_S * 1000, ttl=ttl_s * 1000)
            one.tokens[job] = one.expect(job, "acquired")

    @stage.each
    def gives_way_although_its_work_hangs(one: Driver) -> None:
        members.take(one.name("stall"))
        expect_cause(members, one.name("stall"), one.tokens["stall"], "max-idle")
        history = members.cli("lock", "history", one.name("stall"))
        same("the history says why", "no progress" in history, True)

    time.sleep(1)

    @stage.each
    def leads_while_it_makes_progress(one: Driver) -> None:
        for job in signs:
            one.expect_none(job, "stopped")
            same(f"the state of `{job}`", one.status(job), ("leading", ""))
            same(f"the claims of `{job}`", one.claims(job), [one.tokens[job]])


@rule(29)
def proclaim_holders_and_sleep(stage: Stage) -> None:
    members = stage.begin()

    def holders(one: Driver, job: str) -> object:
        one.send("holders", name=one.name(job))
        return one.expect("", "holders")

    @stage.each
    def proclaims(one: Driver) -> None:
        same("the holders of a free lock", holders(one, "lead"), [])
        one.hold("lead")
        for value in ("10.0.0.1:80", "später"):
            one.send("proclaim", "lead", value=value)
            same("the error", one.expect("lead", "proclaimed"), "")
            same("the holders", holders(one, "lead"), [[one.tokens["lead"], value]])
        members.release(one.name("lead"))
        one.send("proclaim", "lead", value="too late")
        same("a former leader fails", bool(one.expect("lead", "proclaimed")), True)

    @stage.each
    def wakes_at_a_loss(one: Driver) -> None:
        one.send("serve", "sleep", value="sleep")
        one.expect("sleep", "acquired")
        members.release(one.name("sleep"))
        one.expect("sleep", "stopped")
        one.expect("sleep", "acquired")


@rule(29)
def once_that_skips(stage: Stage) -> None:
    members = stage.begin()

    @stage.each
    def skips_only_a_busy_job(one: Driver) -> None:
        members.take(one.name("job"))
        one.send("once", "skipped", name=one.name("job"), skip=True)
        same("it ran beside another caller", one.expect("skipped", "ran"), False)
        one.until_claims("job", 1)
        members.release(one.name("job"))
        one.send("once", "job", skip=True)
        one.expect("job", "acquired")
        one.send("finish", "job")
        same("it ran the free job", one.expect("job", "ran"), True)


@rule(29)
def status(stage: Stage) -> None:
    members = stage.begin()

    def until_state(one: Driver, job: str, state: str) -> None:
        until(f"`{job}` is {state}", lambda: one.status(job)[0] == state)

    @stage.each
    def follows_the_campaign(one: Driver) -> None:
        members.take(one.name("boss"))
        one.send("serve", "boss", value="sleep")
        one.until_claims("boss", 2)
        until("the standby has no error", lambda: one.status("boss") == ("waiting", ""))
        members.release(one.name("boss"))
        until_state(one, "boss", "leading")

        one.send("serve", "fail", value="fail")
        one.expect("fail", "ended")
        until_state(one, "fail", "ended")
        same("the last error", "the job failed" in one.status("fail")[1], True)

        members.take(one.name("standby"))
        one.send("serve", "standby", value="read", ttl=3000, limit=3000)
        one.send("serve", "stall", value="stall", ttl=3000)
        one.expect("stall", "working")

    members.stop()

    @stage.each
    def names_the_outage(one: Driver) -> None:
        until_state(one, "stall", "hung")
        outage = re.compile("unavailable|not available")
        until("the last error is the outage", lambda: outage.search(one.status("standby")[1]))
        same("the standby's state", one.status("standby")[0], "waiting")
