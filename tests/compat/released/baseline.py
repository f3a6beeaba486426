"""The committed record of the last release: its libraries' sources, and lists that only grow."""

from __future__ import annotations

import hashlib
import lzma
import subprocess
import tarfile
from pathlib import Path
from shlex import quote

import builds
from builds import ROOT
from testbed import Failed
from workshop import Workshop

HERE = Path(__file__).resolve().parent
WORK = builds.WORK.parent / "released"
REVISION = (HERE / "revision").read_text(encoding="utf-8").strip()
# `unpack_last_release` in scripts/lib.sh puts the release's whole tree here.
WHOLE_TREE = WORK / REVISION
ARCHIVE = HERE / "baseline/sources.tar.xz"
ARCHIVED = [
    "proto/ringfence",
    "src/go",
    "src/java/main",
    "src/java/pom.xml",
    "src/node/*.ts",
    "src/python/ringfence",
    ":!*_test.go",
]

# The facts about each item, such as a command's flags, or the traits that a type implements.
Listing = dict[str, set[str]]

once = Workshop(WORK, ROOT / "proto").once


def archive_from_git() -> bytes:
    return subprocess.check_output(["git", "archive", REVISION, "--", *ARCHIVED], cwd=ROOT)


def write_archive() -> None:
    ARCHIVE.write_bytes(lzma.compress(archive_from_git()))


def sources() -> Path:
    """Unpacks the released libraries, and returns their root."""
    with tarfile.open(ARCHIVE) as archive:
        if archive.pax_headers.get("comment") != REVISION:
            raise Failed(
                f"the baseline isn't that of {REVISION}; run `tests/compat/released/run record`"
            )
    digest = hashlib.sha256(ARCHIVE.read_bytes()).hexdigest()
    return once("sources", [f"python3 -m tarfile -e {quote(str(ARCHIVE))} ."], digest)


def read(name: str) -> Listing:
    lines = (HERE / f"baseline/{name}.txt").read_text(encoding="utf-8").splitlines()
    return {item: set(facts) for item, *facts in (line.split(" | ") for line in lines)}


def write(name: str, listing: Listing) -> None:
    lines = [" | ".join([item, *sorted(listing[item])]) + "\n" for item in sorted(listing)]
    (HERE / f"baseline/{name}.txt").write_text("".join(lines), encoding="utf-8")


def losses(before: Listing, now: Listing) -> list[str]:
    found = [f"`{item}` is gone" for item in before if item not in now]
    for item in before.keys() & now.keys():
        found += [f"`{item}` has lost `{fact}`" for fact in before[item] - now[item]]
    return sorted(found)
