"""See `run`, which starts this program in namespaces of its own."""

from __future__ import annotations

import itertools
import os
import shutil
import signal
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

from cases import CASES
from testbed import Failed, output
from trial import Trial
from volume import FAILURES, MKFS, Volume


def play(file_system: str, failure: str, name: str) -> str:
    case = CASES[name]
    with tempfile.TemporaryDirectory() as directory, ExitStack() as cleanups:
        home = Path(directory)
        volume = Volume(home, file_system, failure, cleanups)
        try:
            return case.play(Trial(home, volume, cleanups, case.members, case.struck))
        except Exception:
            for log in sorted(home.glob("*.log")):
                print(log.name, *log.read_text().splitlines()[-6:], sep="\n")
            raise


def lacks(file_system: str) -> str | None:
    if not shutil.which(f"mkfs.{file_system}"):
        return f"mkfs.{file_system} isn't installed"
    is_module = any(Path("/lib/modules", os.uname().release, "kernel/fs").glob(file_system))
    if not is_module and file_system not in Path("/proc/filesystems").read_text().split():
        return "the kernel lacks that file system"
    return None


def skip(reason: str) -> None:
    print(f"skipped: {reason}")
    if report := os.environ.get("TEST_REPORT"):
        with open(report, "a", encoding="utf-8") as lines:
            print(f"skipped: {reason}", file=lines)


def main() -> None:
    words = set(sys.argv[1:]) - {"--list"}
    chosen = [name for name in itertools.product(MKFS, FAILURES, CASES) if words <= set(name)]
    if not chosen:
        sys.exit("No case has all these words. --list shows the names.")
    if "--list" in sys.argv:
        print(*map(" ".join, chosen), sep="\n")
        return
    # The cleanups must run, because a loop device outlives its namespace.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    output("ip", "link", "set", "lo", "up")
    passed = failed = 0
    for name in chosen:
        if reason := lacks(name[0]):
            skip(f"failing disks, {' '.join(name)}: {reason}")
            continue
        try:
            print(f"{' '.join(name)}: {play(*name)}")
            passed += 1
        except Failed as error:
            print(f"{' '.join(name)}: FAILED: {error}")
            failed += 1
    print(f"{passed} passed, {failed} failed")
    sys.exit(1 if failed else 0)


if __name__ == "__main__":
    main()
