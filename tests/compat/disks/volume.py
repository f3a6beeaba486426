"""A file system on a loop device whose writes can be made to fail."""

from __future__ import annotations

import fcntl
import os
import shutil
import struct
import subprocess
import time
from contextlib import ExitStack
from pathlib import Path

from testbed import expect, output, until

# XFS needs at least 300 MiB.
SIZE_BYTES = 512 << 20
# No mkfs may discard blocks, because the journal must keep its space in a full pool.
MKFS = {
    "ext4": "mkfs.ext4 -q -b 4096 -E nodiscard,lazy_itable_init=0,lazy_journal_init=0",
    "xfs": "mkfs.xfs -q -K",
    "btrfs": "mkfs.btrfs -q -K",
}
# In a full pool, only writes to unused blocks fail, so the file system usually goes on. In an
# outage all reads and writes fail, and the file system gives up until it is mounted again.
FAILURES = ["full-pool", "outage"]

LOOP_SET_STATUS64 = 0x4C04
LOOP_GET_STATUS64 = 0x4C05
LOOP_INFO_BYTES = 232
SIZE_LIMIT_OFFSET = 32
FS_IOC_SHUTDOWN = 0x8004587D
SHUTDOWN_WITHOUT_FLUSH = 2


class Volume:
    """A thin volume: its image lies in a pool, which is a tmpfs."""

    def __init__(self, home: Path, file_system: str, failure: str, cleanups: ExitStack) -> None:
        self.failure = failure
        self.pool = home / "pool"
        self.path = home / "volume"
        self.pool.mkdir()
        self.path.mkdir()
        output("mount", "-t", "tmpfs", "-o", f"size={2 * SIZE_BYTES}", "pool", self.pool)
        cleanups.callback(output, "umount", "--lazy", self.pool)
        image = self.pool / "image"
        output("fallocate", "--length", str(SIZE_BYTES), image)
        output(*MKFS[file_system].split(), image)
        # mkfs may have punched holes to write zeros.
        output("fallocate", "--length", str(SIZE_BYTES), image)
        self.device = output("losetup", "--find", "--show", image).strip()
        cleanups.callback(output, "losetup", "--detach", self.device)
        output("mount", self.device, self.path)
        cleanups.callback(self.unmount)

    def trim(self) -> None:
        """Returns all unused blocks to the pool, so that a full pool can't give them back."""
        output("sync", "--file-system", self.path)
        output("fstrim", self.path)

        def has_settled() -> bool:
            before = shutil.disk_usage(self.pool).used
            time.sleep(0.2)
            return before <= shutil.disk_usage(self.pool).used < SIZE_BYTES / 4

        # XFS discards in the background.
        until("the pool has its blocks back", has_settled)

    def fail(self) -> None:
        if self.failure == "outage":
            self.limit_device(512)
        else:
            # A pool can't shrink below its content, which may grow meanwhile.
            until("the pool is full", lambda: self.resize_pool(shutil.disk_usage(self.pool).used))

    def repair(self) -> None:
        if self.failure == "outage":
            self.limit_device(0)
        else:
            expect(self.resize_pool(2 * SIZE_BYTES), True)

    def resize_pool(self, size_bytes: int) -> bool:
        command = ["mount", "-o", f"remount,size={size_bytes}", str(self.pool)]
        return subprocess.call(command, stderr=subprocess.DEVNULL) == 0

    def limit_device(self, size_bytes: int) -> None:
        """Makes each access beyond this size fail. 0 lifts the limit."""
        with open(self.device, "rb") as device:
            info = bytearray(LOOP_INFO_BYTES)
            fcntl.ioctl(device, LOOP_GET_STATUS64, info)
            struct.pack_into("Q", info, SIZE_LIMIT_OFFSET, size_bytes)
            fcntl.ioctl(device, LOOP_SET_STATUS64, info)

    def write(self, name: str, content: bytes) -> bool:
        """Writes and syncs a file, and returns whether that worked."""
        try:
            with (self.path / name).open("wb", buffering=0) as file:
                file.write(content)
                os.fsync(file.fileno())
        except OSError:
            return False
        return True

    def has_given_up(self) -> bool:
        return not self.write("probe", b"probe")

    def unmount(self) -> None:
        if f" {self.path} " in Path("/proc/self/mounts").read_text():
            output("umount", self.path)

    def remount(self) -> None:
        """Empties the page cache, as a reboot does."""
        self.unmount()
        output("mount", self.device, self.path)

    def cut_power(self) -> None:
        """Loses all that isn't synced, as xfstests does it. No file may be open."""
        root = os.open(self.path, os.O_RDONLY)
        try:
            fcntl.ioctl(root, FS_IOC_SHUTDOWN, struct.pack("I", SHUTDOWN_WITHOUT_FLUSH))
        finally:
            os.close(root)
        self.remount()
