"""The moments at which the disk fails. Each case returns one line that says what happened."""

from __future__ import annotations

import mmap
import os
import re
import signal
from collections.abc import Callable
from pathlib import Path
from threading import Thread
from typing import NamedTuple

from testbed import Failed, same, until
from trial import Trial

FREQUENT_SNAPSHOTS = ["--snapshot-entries=100", "--keep-entries=0"]


def snapshots(trial: Trial, member: int) -> list[Path]:
    return sorted((trial.data(member) / "snapshots").glob("*.snapshot"))


def fail_appends(trial: Trial) -> None:
    trial.start()
    trial.put(20, 100)
    trial.volume.trim()
    trial.volume.fail()
    trial.write_until_one_stops()


def appends(trial: Trial) -> str:
    fail_appends(trial)
    return trial.recover()


def starts(trial: Trial) -> str:
    """The supervisor doesn't wait for the repair."""
    fail_appends(trial)
    for _ in range(3):
        if trial.restart():
            trial.write_until_one_stops()
    return trial.recover()


def snapshot(trial: Trial) -> str:
    """The log's next blocks are in use already, so in a full pool only the snapshot fails."""
    trial.flags += FREQUENT_SNAPSHOTS
    trial.start()
    trial.put(10, 20_000)
    trial.volume.trim()
    trial.volume.fail()

    def has_failed() -> bool:
        trial.try_put(10)
        return "can't go on" in trial.log(0)

    until("a snapshot or the log fails", has_failed, pause_s=0)
    failed = "the log" if "the log can't be written" in trial.log(0) else "a snapshot"
    return f"{failed} failed; {trial.recover()}"


def purge(trial: Trial) -> str:
    """The first purge begins when the first snapshot has its name, and removes megabytes."""
    trial.flags += FREQUENT_SNAPSHOTS
    trial.start()
    trial.volume.trim()
    writer = Thread(target=trial.write_until_one_stops, daemon=True)
    writer.start()
    until("the first snapshot", lambda: snapshots(trial, 0), pause_s=0.001)
    trial.volume.fail()
    writer.join()
    same("the member has stopped", trial.has_exited(0), True)
    return trial.recover()


def received_snapshot(trial: Trial) -> str:
    """The member comes back after the others have purged the entries that it lacks."""
    trial.flags += FREQUENT_SNAPSHOTS
    trial.start()
    trial.stop(0)
    trial.put(10, 200_000)
    trial.put(220, 10)
    for member in (1, 2):
        trial.processes[member].send_signal(signal.SIGSTOP)
    trial.launch(0)
    until("the member listens", lambda: trial.request(0, "GET", "/livez")[0] == 200)
    trial.volume.trim()
    trial.volume.fail()
    for member in (1, 2):
        trial.processes[member].send_signal(signal.SIGCONT)

    def has_failed() -> bool:
        refusals = re.findall(r"sending a snapshot failed.*os error", trial.log(1) + trial.log(2))
        return trial.has_exited(0) or bool(refusals)

    until("the snapshot or the log fails", has_failed)
    failed = "the log" if trial.has_exited(0) else "the snapshot"
    return f"{failed} failed; {trial.recover()}"


def backup(trial: Trial) -> str:
    trial.start()
    trial.put(10, 200_000)
    cli = os.environ["RINGFENCE_CLI"]
    whole = trial.volume.path / "whole"
    same("a backup to a working disk", trial.run(cli, "backup", whole), 0)
    with (trial.volume.path / "redirected").open("wb") as redirected:
        trial.volume.trim()
        trial.volume.fail()
        if trial.run(cli, "backup", "-", stdout=redirected) == 0:
            raise Failed("a redirected backup reports success on a failing disk")
    if trial.run(cli, "backup", "--force", whole) == 0:
        raise Failed("a backup reports success on a failing disk")
    trial.volume.repair()
    trial.volume.remount()
    same("the earlier backup", trial.run(cli, "backup", "inspect", whole), 0)
    return "both backups failed, and the earlier one is whole"


def copies(trial: Trial) -> str:
    """An operator copies files to the failing disk. Only the page cache has their contents."""
    trial.flags += FREQUENT_SNAPSHOTS
    trial.start()
    trial.put(3, 200_000)
    trial.put(110, 100)
    newest = until("a snapshot", lambda: snapshots(trial, 0))[-1].read_bytes()
    cli = os.environ["RINGFENCE_CLI"]
    same("a backup", trial.run(cli, "backup", trial.directory / "backup"), 0)
    trial.stop(how=signal.SIGTERM)
    saved = (trial.directory / "backup").read_bytes()
    place = trial.volume.path
    # Each program gets a file of its own, so that none profits from another's look at the disk.
    files = {"inspected": saved, "restored": saved, f"data0/snapshots/{'9' * 20}.snapshot": newest}
    # A failing disk may refuse a new name, and a missing file would prove nothing.
    for name in files:
        same(f"{name} was created", trial.volume.write(name, b""), True)
    trial.volume.trim()
    trial.volume.fail()
    for name, content in files.items():
        same(f"{name} was synced", trial.volume.write(name, content), False)
    trial.volume.repair()
    if trial.volume.has_given_up():
        return "the file system gave up, so no program can read the copies"
    founder = f"--cluster=new --node-id=1 --data-dir={trial.disks}/new --client-listen=127.0.0.1:1"
    founder += " --peer-listen=127.0.0.1:2"
    restore = [trial.program, "restore", *founder.split()]
    for command in (
        [cli, "backup", "inspect", str(place / "inspected")],
        [*restore, str(place / "restored")],
        [trial.program, "check", str(trial.data(0))],
    ):
        if trial.run(*command) == 0:
            raise Failed(f"`{' '.join(command)}` accepts a file that the disk lacks")
    same("a restore of the original", trial.run(*restore, trial.directory / "backup"), 0)
    return "inspect, restore and check refuse the copies"


def mapped_log(trial: Trial) -> str:
    """Linux drops no page that another program has mapped."""
    fail_appends(trial)
    trial.volume.repair()
    if trial.volume.has_given_up():
        return trial.recover()
    with (
        (trial.data(0) / "log/db").open("rb") as log,
        mmap.mmap(log.fileno(), 0, prot=mmap.PROT_READ) as pages,
    ):
        pages.read()
        if trial.restart():
            trial.put(20, 10_000)
            outcome = "the cache had only what the disk has"
        else:
            trial.expect_refusal("stop any program that has this file open")
            outcome = "refused while the log was mapped"
    return f"{outcome}; {trial.recover()}"


class Case(NamedTuple):
    play: Callable[[Trial], str]
    members: int
    # The number of members whose data is on the failing volume.
    struck: int


CASES = {
    "appends": Case(appends, members=3, struck=3),
    "starts": Case(starts, members=1, struck=1),
    "snapshot": Case(snapshot, members=1, struck=1),
    "purge": Case(purge, members=1, struck=1),
    "received": Case(received_snapshot, members=3, struck=1),
    "backup": Case(backup, members=1, struck=0),
    "copies": Case(copies, members=1, struck=1),
    "mapped": Case(mapped_log, members=1, struck=1),
}
