"""Harms a member's file, and judges what the member does. Each case returns its outcome."""

from __future__ import annotations

import signal
import subprocess
import time
from contextlib import nullcontext
from pathlib import Path
from random import Random
from typing import NamedTuple

from damage_trial import FOUND_AT_THE_START, VICTIM, DamageTrial
from events import ARRIVALS, UNMOUNT, another_folder_appears, the_volume_goes
from failed_calls import LOST_DATA
from harms import contents, damage, differences, failing_reads, find
from layouts import PLAIN
from steps import EACH_STEP, kill_at_each_step
from testbed import Failed, same, until
from trial import CANNOT_START

# The marker is durable about 100 ms after a write. Until then, damage can pass for a torn write.
MARKER_DELAY_S = 1
REPAIRED_AT_THE_START = "the damaged files have moved aside"
FOUND_WHILE_RUNNING = "has found damaged files"


class Case(NamedTuple):
    cluster: str
    state: str
    file: str
    harm: str
    place: str
    layout: str = PLAIN


def harm_files(trial: DamageTrial, case: Case, random: Random) -> None:
    for file in find(trial.data(VICTIM), case.file):
        trial.harmed.append(damage(file, case.harm, case.place, random))


def expect_refusal(trial: DamageTrial, before: dict[str, bytes]) -> None:
    same("the exit code", trial.processes[VICTIM].poll(), CANNOT_START)
    trial.stop(VICTIM)
    same("the files that a refusal changed", differences(before, contents(trial.data(VICTIM))), [])
    same("a refusal has left evidence", trial.evidence.exists(), False)


def expect_evidence(trial: DamageTrial) -> Path:
    """Returns the first finding's directory."""
    until("the alarm `repaired` is on", lambda: "repaired" in trial.alarms())
    until("the alarm `damaged` is off", lambda: "damaged" not in trial.alarms())
    findings = sorted(trial.evidence.glob("*/finding.txt"))
    if not findings:
        raise Failed("a repair has left no finding.txt")
    return findings[0].parent


def start_on_damage(trial: DamageTrial, case: Case, random: Random) -> str:
    data = trial.data(VICTIM)
    sound = contents(data)
    harm_files(trial, case, random)
    damaged = contents(data)
    if not trial.try_start():
        expect_refusal(trial, damaged)
        if case.cluster == "three":
            raise Failed(f"the member needs an operator: {trial.messages().splitlines()[-1]}")
        # Undoing the harm must be enough, and lets the next case use this cluster.
        for name in differences(sound, damaged):
            (data / name).write_bytes(sound[name])
        trial.expect_start("although the harm is undone")
        return "refused, with the files unchanged"
    trial.until_files_are_checked()
    if REPAIRED_AT_THE_START in trial.messages():
        same("a member without others has repaired itself", case.cluster == "one", False)
        # The identity stays, because the member needs it to return.
        del damaged[".member"]
        kept = contents(expect_evidence(trial))
        same("the files that the evidence lacks", differences(damaged, kept), [])
        return "repaired at the start"
    if trial.evidence.exists() or FOUND_WHILE_RUNNING in trial.messages():
        expect_evidence(trial)
        return "started, and written anew by the running check"
    return "started whole"


def start_on_read_errors(trial: DamageTrial, case: Case, random: Random) -> str:
    before = contents(trial.data(VICTIM))
    files = find(trial.data(VICTIM), case.file)
    first = 1 if case.place == "head" else random.randint(2, 3)
    trial.harmed.append(f"{files[-1].name} from read {first}")
    # With -D the member is our own child, so that signals and exit codes are its own.
    trial.launcher = [*failing_reads(files, trial.trace, first), "-D", "--seccomp-bpf"]
    has_started = trial.try_start()
    trial.launcher = []
    if has_started:
        trial.stop(VICTIM)
    else:
        expect_refusal(trial, before)
    has_failed = "INJECTED" in trial.trace.read_text()
    trial.expect_start("although the reads work again")
    # A member that has started may write an unreadable file anew, because it has the whole state.
    wrong = [LOST_DATA, FOUND_AT_THE_START] + ([] if has_started else [FOUND_WHILE_RUNNING])
    same("the claims after a read error", [it for it in wrong if it in trial.messages()], [])
    if not has_started:
        return "refused for a read error, and whole at the next start"
    trial.until_files_are_checked()
    return "started despite a read error" if has_failed else "started before the failing read"


def while_stopped(trial: DamageTrial, case: Case, random: Random) -> str:
    if case.state == "power-cut":
        time.sleep(MARKER_DELAY_S)
    trial.stop(VICTIM)
    if case.state == "power-cut":
        trial.layout.cut_power()
    trial.expect_sound_files("before the harm")
    start = start_on_read_errors if case.harm == "read-error" else start_on_damage
    with trial.writer():
        return start(trial, case, random)


def fail_running_reads(trial: DamageTrial, case: Case) -> None:
    if not trial.checks_files:
        return
    files = find(trial.data(VICTIM), case.file)
    command = [*failing_reads(files, trial.trace), "-qq", f"--attach={trial.processes[VICTIM].pid}"]

    def has_reacted() -> bool:
        is_replaced = not files[-1].exists() or FOUND_WHILE_RUNNING in trial.messages()
        # The member may read a file twice before it decides.
        has_failed = trial.trace.read_text().count("INJECTED") > 2
        return is_replaced or has_failed or trial.has_exited(VICTIM)

    with subprocess.Popen(command) as strace:
        try:
            until("the member reads the file", has_reacted)
        finally:
            strace.send_signal(signal.SIGTERM)


def while_running(trial: DamageTrial, case: Case, random: Random) -> str:
    # Writes race with the repair, but they also replace some files before the check sees them.
    with trial.writer() if case.state == "busy" else nullcontext():
        if case.harm == "read-error":
            fail_running_reads(trial, case)
        else:
            # A stopped process can't replace the file that was chosen.
            trial.processes[VICTIM].send_signal(signal.SIGSTOP)
            harm_files(trial, case, random)
            trial.processes[VICTIM].send_signal(signal.SIGCONT)
        trial.until_files_are_checked()
    if trial.evidence.exists() or FOUND_WHILE_RUNNING in trial.messages():
        expect_evidence(trial)
        outcome = "written anew by the running check"
        if case.harm == "read-error":
            outcome += ", after a read error"
    else:
        outcome = "ran on without a finding, and the files are sound"
    trial.expect_whole()
    trial.stop(VICTIM)
    trial.layout.cut_power()
    trial.expect_sound_files("after the running check")
    trial.expect_start("after the running check")
    same("the start has found damage", FOUND_AT_THE_START in trial.messages(), False)
    return outcome


def play(trial: DamageTrial, case: Case, random: Random) -> str:
    trial.begin_case()
    if case.harm in ARRIVALS:
        outcome = another_folder_appears(trial, case.file, case.harm)
    elif case.harm == UNMOUNT:
        outcome = the_volume_goes(trial)
    elif case.harm == EACH_STEP:
        outcome = kill_at_each_step(trial, case.place, case.state == "power-cut", random)
    elif case.state in ("idle", "busy"):
        outcome = while_running(trial, case, random)
    else:
        outcome = while_stopped(trial, case, random)
    trial.expect_whole()
    return outcome
