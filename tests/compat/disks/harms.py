"""The kinds of a member's files, and the ways to harm them."""

from __future__ import annotations

import os
import re
from pathlib import Path
from random import Random

from testbed import Failed

FILES = {
    "db": "log/db",
    "conf": "log/conf",
    "snap": "log/snap.*",
    "marker": "log.synced",
    "snapshot": "snapshots/*.snapshot",
    # A member can do without its newest snapshot if it has the one before, so harm them all too.
    "all-snapshots": "snapshots/*.snapshot",
    "identity": ".member",
}
HARMS_AT_AN_OFFSET = ("flip", "zeros", "cut")
HARMS = (*HARMS_AT_AN_OFFSET, "deletion", "read-error")
# Damage to the log's tail looks like a torn write, and a random offset would rarely hit it.
PLACES = {"anywhere": slice(None), "head": slice(200), "tail": slice(-200, None)}
BLOCK_BYTES = 4096
READS = "read,pread64,readv,preadv,preadv2,copy_file_range,sendfile"


def find(data: Path, kind: str) -> list[Path]:
    files = sorted(data.glob(FILES[kind]))
    if not files:
        raise Failed(f"the member has no {FILES[kind]}")
    return files if kind == "all-snapshots" else files[-1:]


def contents(directory: Path) -> dict[str, bytes]:
    """Reads all of a member's Raft data, from its directory or from one in `.damaged`."""
    files = [file for pattern in ("log/**/*", "snapshots/*") for file in directory.glob(pattern)]
    # A kill can leave half a snapshot, which holds nothing of its own. Every start deletes it.
    files = [file for file in files if file.suffix != ".tmp"]
    files += [directory / "log.synced", directory / ".member"]
    return {str(file.relative_to(directory)): file.read_bytes() for file in files if file.is_file()}


def differences(before: dict[str, bytes], after: dict[str, bytes]) -> list[str]:
    return sorted(name for name in {*before, *after} if before.get(name) != after.get(name))


def used_offset(content: bytes, place: str, random: Random) -> int:
    """Picks a byte that isn't zero, because most of `log/db` is padding."""
    runs = re.finditer(rb"[^\0]+", content.rstrip(b"\0"))
    used = [offset for run in runs for offset in range(*run.span())]
    return random.choice(used[PLACES[place]])


def damage(path: Path, harm: str, place: str, random: Random) -> str:
    """Changes the file in place, as a disk would. Says where."""
    if harm == "deletion":
        path.unlink()
        return path.name
    with path.open("r+b", buffering=0) as file:
        content = file.read()
        offset = used_offset(content, place, random)
        if harm == "flip":
            os.pwrite(file.fileno(), bytes([content[offset] ^ 1 << random.randrange(8)]), offset)
        elif harm == "zeros":
            start = offset - offset % BLOCK_BYTES
            os.pwrite(file.fileno(), bytes(min(BLOCK_BYTES, len(content) - start)), start)
        else:
            file.truncate(offset)
        os.fsync(file.fileno())
    return f"{path.name} at {offset}"


def failing_reads(files: list[Path], trace: Path, first: int = 1) -> list[str]:
    """Returns an strace command that fails each thread's reads of the files, from the `first`."""
    trace.write_text("")
    command = ["strace", "-f", f"--output={trace}", f"--trace={READS}"]
    command.append(f"--inject={READS}:error=EIO:when={first}+")
    return command + [f"--trace-path={file}" for file in files]
