"""The ways in which operators spread a data directory over links and volumes."""

from __future__ import annotations

import os
import shutil
from contextlib import ExitStack
from pathlib import Path

from testbed import output
from volume import Volume

FOLDERS = {"directory": ".", "log": "log", "snapshots": "snapshots"}
PLAIN = "plain"
NEARLY_FULL = "nearly-full"
LAYOUTS = [
    PLAIN,
    *(f"{folder}-{kind}" for folder in FOLDERS for kind in ("link", "volume", "bind")),
    NEARLY_FULL,
]
# On a nearly full volume, a new log fits only if it may use the reserve.
RESERVE_BYTES = 8 << 20
FREE_BYTES = 14 << 20


class Layout:
    """Lays out `data`, which is on `volume`. A link's target is on a second volume."""

    def __init__(self, name: str, data: Path, volume: Volume, cleanups: ExitStack) -> None:
        self.name = name
        self.volumes = [volume]
        folder, _, self.kind = name.partition("-")
        self.path = data / FOLDERS.get(folder, ".")
        self.source: Path | None = None
        if self.kind in ("link", "volume"):
            home = volume.path.with_name("second")
            home.mkdir()
            self.volumes.append(Volume(home, "ext4", "outage", cleanups))
        self.path.parent.mkdir(exist_ok=True)
        if self.kind == "link":
            target = self.volumes[-1].path / "linked"
            target.mkdir()
            self.path.symlink_to(target)
        elif self.kind in ("volume", "bind"):
            self.source = self.volumes[-1].path / ("." if self.kind == "volume" else "bound")
            self.source.mkdir(exist_ok=True)
            self.path.mkdir()
        for each in self.volumes:
            output("sync", "--file-system", each.path)
        self.mount()
        cleanups.callback(self.unmount)

    def is_mounted(self) -> bool:
        return bool(self.source) and f" {self.path} " in Path("/proc/self/mounts").read_text()

    def mount(self) -> None:
        if self.source:
            output("mount", "--bind", self.source, self.path)

    def unmount(self) -> None:
        while self.is_mounted():
            output("umount", "--lazy", self.path)

    def unmount_lazily(self) -> None:
        """Takes the volume away from a running member."""
        output("umount", "--lazy", self.path if self.source else self.volumes[-1].path)

    def mount_again(self) -> None:
        if self.source:
            self.mount()
        else:
            self.volumes[-1].remount()

    def cut_power(self) -> None:
        self.unmount()
        for volume in self.volumes:
            volume.cut_power()
        self.mount()

    def use_up_space(self) -> None:
        if self.name != NEARLY_FULL:
            return
        volume = self.volumes[0].path
        with (volume / "other program").open("wb") as file:
            os.fsync(file.fileno())
            os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(volume).free - FREE_BYTES)
            os.fsync(file.fileno())
