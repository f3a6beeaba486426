"""Changes what a path means under a running member, which must stop serving and harm nothing."""

from __future__ import annotations

import shutil
import signal
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from damage_trial import FOUND_AT_THE_START, VICTIM, DamageTrial
from harms import differences
from layouts import FOLDERS
from testbed import Failed, output, same, until
from trial import CANNOT_GO_ON, CANNOT_START

ARRIVALS = ("empty", "older-copy", "other-cluster")
UNMOUNT = "unmount"


def all_files(folder: Path) -> dict[str, bytes]:
    return {str(file): file.read_bytes() for file in folder.rglob("*") if file.is_file()}


def prepare(trial: DamageTrial, folder: str, arrival: str) -> Path:
    """Returns the folder that will appear."""
    place = trial.directory / "arrival"
    shutil.rmtree(place, ignore_errors=True)
    if arrival == "empty":
        place.mkdir()
    elif arrival == "other-cluster":
        shutil.copytree(trial.other_clusters_data / FOLDERS[folder], place)
    else:
        trial.stop(VICTIM, how=signal.SIGTERM)
        shutil.copytree(trial.data(VICTIM) / FOLDERS[folder], place)
        trial.expect_start("after its files were copied")
        trial.put(5, 400)
        trial.until_caught_up(VICTIM)
    return place


def expect_exit(trial: DamageTrial) -> None:
    """Writes meanwhile, because each acknowledged write must be in the member's own folder."""

    def has_exited() -> bool:
        trial.try_put(100)
        return trial.has_exited(VICTIM)

    until("the member exits", has_exited, pause_s=0)
    same("the exit code", trial.processes[VICTIM].poll(), CANNOT_GO_ON)
    trial.stop(VICTIM)
    if "while this member ran" not in trial.messages():
        raise Failed("the member doesn't say that a path has changed")


def expect_wait(trial: DamageTrial) -> None:
    def has_reacted() -> bool:
        trial.try_put(100)
        return trial.has_exited(VICTIM) or "waiting for its data" in trial.messages()

    until("the member waits", has_reacted, pause_s=0)
    same("the exit code", trial.processes[VICTIM].poll(), None)
    same("the waiting member serves", trial.serves(VICTIM), False)
    # An open file would keep an operator from checking or detaching the volume.
    devices = {Path(volume.device).stat().st_rdev for volume in trial.layout.volumes}
    until("the member has closed its files", lambda: devices.isdisjoint(open_devices(trial)))


def open_devices(trial: DamageTrial) -> Iterator[int]:
    for handle in Path(f"/proc/{trial.processes[VICTIM].pid}/fd").iterdir():
        with suppress(FileNotFoundError):
            yield handle.stat().st_dev


def expect_end_of_wait(trial: DamageTrial) -> str:
    until("the member serves or exits", lambda: trial.has_exited(VICTIM) or trial.serves(VICTIM))
    same("the exit code", trial.processes[VICTIM].poll(), None)
    same("the start has found damage", FOUND_AT_THE_START in trial.messages(), False)
    return "waited, and whole with its own folders back"


def expect_return(trial: DamageTrial) -> str:
    trial.expect_start("with its own folders back")
    same("the start has found damage", FOUND_AT_THE_START in trial.messages(), False)
    return "stopped, and whole with its own folders back"


def another_folder_appears(trial: DamageTrial, folder: str, arrival: str) -> str:
    place = prepare(trial, folder, arrival)
    before = all_files(place)
    path = (trial.data(VICTIM) / FOLDERS[folder]).resolve()
    output("mount", "--bind", place, path)
    try:
        if arrival == "empty":
            expect_wait(trial)
        else:
            expect_exit(trial)
        # A whole directory is a member of its own cluster, and may start.
        if arrival == "other-cluster" and folder != "directory":
            same("the member starts on another cluster's files", trial.try_start(), False)
            same("the exit code", trial.processes[VICTIM].poll(), CANNOT_START)
            trial.stop(VICTIM)
    finally:
        output("umount", "--lazy", path)
    changed = differences(before, all_files(place))
    if arrival == "empty":
        same("the markers", changed, [str(place / ".member")] if folder == "directory" else [])
        return expect_end_of_wait(trial)
    same("the changed files of the other folder", changed, [])
    return expect_return(trial)


def the_volume_goes(trial: DamageTrial) -> str:
    trial.layout.unmount_lazily()
    expect_wait(trial)
    trial.layout.mount_again()
    return expect_end_of_wait(trial)
