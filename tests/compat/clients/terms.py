"""The rules that keep somebody working: what ends a term, and what happens between two terms."""

import re
import time

from drivers import Driver, Stage
from scenarios import rule
from testbed import same, until
from testbed.members import Members

# The shortest pause after a failed term is 0.5 s. This bound leaves room for coarse timers.
PAUSE_S = 0.4


def begin_with_login(stage: Stage) -> Members:
    members = stage.cluster()
    members.start()
    members.add_user("app", "--lock * --read * --write *")
    members.enforce_roles()
    stage.connect(members, RINGFENCE_CREDENTIALS=str(members.login("app")))
    return members


def works_again(one: Driver, job: str) -> None:
    before = one.count(job, "working")
    until(f"`{job}` works or ends", lambda: one.count(job, "working", "ended") > before)
    one.expect_none(job, "ended")


@rule(19)
def refused_login(stage: Stage) -> None:
    members = begin_with_login(stage)

    def outlasts(job: str, password: str) -> None:
        """The login is stale. One candidate has met that in its work, and another starts now."""
        stage.each(lambda one: one.expect("work", "stopped"))
        stage.each(lambda one: one.send("serve", job, value="write"))
        time.sleep(2)
        members.login("app", password)
        stage.each(lambda one: works_again(one, job))
        stage.each(lambda one: works_again(one, "work"))

    @stage.each
    def begins(one: Driver) -> None:
        one.send("serve", "work", value="write")
        one.expect("work", "working")

    token = stage.directory / "app.token"
    members.cli("login", "app", members.password("first password"), "--for=1s", "--out", token)
    outlasts("after-expiry", "first password")
    members.cli("user", "password", "app", members.password("second password"))
    outlasts("after-change", "second password")


@rule(19)
def lost_nested_guard(stage: Stage) -> None:
    members = stage.begin()

    @stage.each
    def campaigns_again(one: Driver) -> None:
        one.send("serve", "guard", value="guard")
        for _ in range(3):
            one.expect("guard", "working")
            members.release(one.name("guard-job"))
        one.expect("guard", "working")


@rule(20)
def keep_going(stage: Stage) -> None:
    stage.begin()

    @stage.each
    def goes_on_with_growing_pauses(one: Driver) -> None:
        begun = time.monotonic()
        one.send("serve", "any", value="fail", on_error="continue")
        tokens = [one.expect("any", "acquired") for _ in range(4)]
        same("the tokens grow", tokens, sorted(set(tokens)))
        same("the pauses double", time.monotonic() - begun > (1 + 2 + 4) * PAUSE_S, True)

    @stage.each
    def gives_others_their_turn(one: Driver) -> None:
        one.send("serve", "healthy", name=one.name("any"), value="write")
        one.expect("healthy", "working")
        one.expect_none("any", "ended")

    @stage.each
    def asks_about_each_error(one: Driver) -> None:
        one.send("serve", "some", value="fail", on_error="twice")
        same("the caller got the error", "the job failed" in one.expect("some", "ended"), True)
        same("the terms", one.count("some", "acquired"), 3)
        one.until_claims("some", 0)


@rule(21)
def work_that_returns(stage: Stage) -> None:
    stage.begin()

    @stage.each
    def pauses_and_warns(one: Driver) -> None:
        begun = time.monotonic()
        one.send("serve", "empty", value="return", on_error="continue")
        until("the client warns", lambda: "returned at once" in one.output())
        for _ in range(5):
            one.expect("empty", "acquired")
        same("it pauses", time.monotonic() - begun > 4 * PAUSE_S, True)


@rule(22)
def last_save(stage: Stage) -> None:
    members = stage.begin()

    def stop_during_a_batch(one: Driver, job: str) -> None:
        one.send("batch", job)
        token = one.expect(job, "acquired")
        one.send("cancel", job)
        one.expect(job, "stopping")
        time.sleep(2)
        same("the claims during the batch", one.claims(job), [token])

    @stage.each
    def saves(one: Driver) -> None:
        stop_during_a_batch(one, "saved")
        one.send("finish", "saved")
        same("the campaign's error", one.expect("saved", "ended"), "")
        same("the cursor", members.api("GET", f"kv/{one.name('saved')}-cursor")["value"], "saved")
        one.until_claims("saved", 0)

    @stage.each
    def reports_a_failed_save(one: Driver) -> None:
        stop_during_a_batch(one, "robbed")
        members.release(one.name("robbed"))
        one.send("finish", "robbed")
        error = one.expect("robbed", "ended")
        if one.client == "python":  # A task's cancellation wins over a loss, which is logged.
            error = re.search(r"^[^{\n].*was lost", one.output(), re.MULTILINE)
        same("the failed save is reported", bool(error), True)


@rule(23)
def hung_waiter(stage: Stage) -> None:
    stage.begin()

    @stage.each
    def frees_the_lock(one: Driver) -> None:
        one.send("hang", "orders", ttl=3000, limit=12_000)
        one.expect("orders", "acquired")
        one.until_claims("orders", 2)
        one.send("finish", "orders")
        one.expect("orders", "working")
        one.until_claims("orders", 0)


@rule(24)
def reused_connections(stage: Stage) -> None:
    members, locks = stage.begin(), 30

    @stage.each
    def holds_in_a_row(one: Driver) -> None:
        for _ in range(locks):
            one.hold("lock")
            time.sleep(0.1)  # A client begins to watch a lock only after a moment.
            one.send("finish", "lock")
            same("the release's error", one.expect("lock", "ended"), "")

    # Each HTTP/2 connection begins with these words. One client that dials for each lock fails all.
    dialled = members.proxy.heard.count(b"PRI * HTTP/2.0")
    same(f"{dialled} connections are few enough", 0 < dialled < locks, True)
