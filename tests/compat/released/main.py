"""Runs the comparisons that `run` describes."""

from __future__ import annotations

import lzma
import os
import signal
import sys
from collections.abc import Callable
from pathlib import Path

import apis
import baseline
import crates
import intended
import programs
from baseline import WHOLE_TREE, WORK, Listing, losses
from builds import ROOT
from testbed import Failed
from workshop import Broken, Unavailable, skip


def lost_from(lists: dict[str, Listing]) -> list[str]:
    return [
        f"{name}: {loss}" for name in lists for loss in losses(baseline.read(name), lists[name])
    ]


def released_lists() -> dict[str, Listing]:
    lists = programs.describe(Path(os.environ["RINGFENCE_LAST_RELEASE"]))
    return lists | {"rust": crates.describe(WHOLE_TREE, WORK / f"{baseline.REVISION}-build")}


def check_baseline() -> list[str]:
    lists = released_lists()
    found = [
        f"{one}.txt: {loss}" for one in lists for loss in losses(lists[one], baseline.read(one))
    ]
    if lzma.decompress(baseline.ARCHIVE.read_bytes()) != baseline.archive_from_git():
        found.append(f"{baseline.ARCHIVE.name} differs from the release")
    return found


def record() -> list[str]:
    baseline.write_archive()
    for name, listing in released_lists().items():
        baseline.write(name, listing)
    emptied = intended.without_entries(intended.LIST.read_text(encoding="utf-8"))
    intended.LIST.write_text(emptied, encoding="utf-8")
    return []


CHECKS: dict[str, Callable[[], list[str]]] = {
    "proto": apis.proto,
    "python": apis.python,
    "node": apis.node,
    "go": apis.go,
    "java": apis.java,
    "rust": lambda: lost_from({"rust": crates.describe(ROOT, WORK.parent)}),
    "programs": lambda: lost_from(programs.describe(Path(os.environ["RINGFENCED"]).parent)),
}
PARTS = CHECKS | {"baseline": check_baseline, "record": record}


def problems_of(name: str) -> list[str]:
    if name not in CHECKS:
        return PARTS[name]()
    breaks = intended.parse(intended.LIST.read_text(encoding="utf-8"), CHECKS)
    return intended.problems(name, CHECKS[name](), breaks)


def main() -> None:
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    if unknown := [name for name in sys.argv[1:] if name not in PARTS]:
        sys.exit(f"There is no {unknown[0]}. The names are: {' '.join(PARTS)}")
    failed = False
    for name in sys.argv[1:] or CHECKS:
        try:
            problems = problems_of(name)
        except Unavailable as why:
            skip(f"the last release, {name}: {why}")
            continue
        except (Broken, Failed) as why:
            problems = [str(why)]
        print(f"{'FAILED' if problems else 'ok'}: {name}", *problems, sep="\n  ", flush=True)
        failed |= bool(problems)
    sys.exit(failed)


if __name__ == "__main__":
    main()
