"""The faults, and what must hold after each."""

from __future__ import annotations

import time

from example import Safety
from testbed import same, until
from trial import STARTING, Trial

# The default, which most examples use.
TTL_S = 10
# A member's kernel gives up a silent connection after this time.
TCP_TIMEOUT_S = 15
# A step or a write that is under way gets this long to show. A slow machine can only hide one.
QUIET_S = 1


def silence(trial: Trial) -> None:
    trial.network.cut()
    if not trial.rival_holds_within(TCP_TIMEOUT_S):
        trial.network.time_out_at_member()


def reset(trial: Trial) -> None:
    trial.network.start_resetting()


def outage(trial: Trial) -> None:
    trial.members.stop()
    time.sleep(2 * TTL_S)
    trial.members.start()
    if trial.example.outlasts_outage and not trial.rival_holds_within(2 * TTL_S):
        # The rival is the last in the queue.
        for token in trial.members.queue(trial.lock)[:-1]:
            trial.members.request(0, "DELETE", f"/v1/locks/{trial.lock}?token={token}")


FAULTS = {fault.__name__: fault for fault in (silence, reset, outage)}
# Without a fault, the same checks must see the example's write.
CONTROL = "control"


def play(trial: Trial, fault: str) -> None:
    if fault == CONTROL:
        writes_while_it_holds(trial)
    elif trial.example.safety is Safety.KEEPS:
        keeps_its_lock(trial, fault)
    else:
        gives_way(trial, fault)


def writes_while_it_holds(trial: Trial) -> None:
    trial.begin()
    writes = trial.watch_writes()
    trial.resume()
    until("the example writes", writes)


def gives_way(trial: Trial, fault: str) -> None:
    must_stop = trial.example.safety is Safety.STOPS
    trial.begin()
    trial.queue_rival()
    claims = trial.claims()
    FAULTS[fault](trial)
    until("the rival holds the lock", lambda: trial.rival_token)
    if trial.shop:
        trial.shop.fence(trial.lock, trial.rival_token)
    writes = trial.watch_writes()
    # The job must stop without any news from the cluster.
    time.sleep(QUIET_S)
    trial.network.heal()
    if not must_stop:
        trial.resume()

    def has_noticed() -> bool:
        if must_stop:
            trial.require_no_late_step()
        return trial.has_noticed(claims)

    until("the example notices its loss", has_noticed, pause_s=0.3)
    time.sleep(QUIET_S)
    same("the former owner's writes", writes(), [])
    if must_stop:
        trial.require_no_late_step()


def keeps_its_lock(trial: Trial, fault: str) -> None:
    """ShedLock's rival is a second instance."""
    trial.begin("owner")
    direct = f"RINGFENCE_ENDPOINTS={trial.members.endpoints}"
    # The member tells the rival of the faulty network, so the rival may need that to heal.
    with STARTING:
        trial.start("rival", f"{direct} exec {trial.program.command} rival")
        until("the rival tries", lambda: "tried" in trial.log("rival"))
    FAULTS[fault](trial)
    time.sleep(2 * TTL_S)
    trial.network.heal()
    tries = trial.log("rival").count("tried")
    until("the rival tries again", lambda: trial.log("rival").count("tried") > tries + 5)
    same("the rival has run the job", "rival" in trial.record(), False)

    trial.network.cut()
    trial.resume()
    until("the job's own error arrives", lambda: "the job's own error" in trial.log("owner"))
    trial.network.heal()
    until("the rival runs the job", lambda: "rival" in trial.record())
    trial.require_no_late_step()
