"""Runs the parts of a measurement, and saves their results as they come."""

from __future__ import annotations

import os
import sys
import time
import traceback
from argparse import Namespace
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

from testbed import Failed

from . import results
from .measuring import disk_sync_ms
from .systems.system import System

Results = dict[str, Any]
# Adds figures to sections of the results, and writes the file.
Save = Callable[[Results], None]
Part = Callable[[Save], None]


class Skipped(Exception):
    """This machine can't measure the part."""


def threads() -> int:
    """Returns the servers' setting `threads`, or its default on this machine."""
    return int(os.environ.get("RINGFENCE_THREADS") or min(len(os.sched_getaffinity(0)), 8))


def begun(given: Namespace, systems: Iterable[System], seconds: int) -> Results:
    """Returns the results of a run that has measured nothing yet."""
    return {section: {} for section in results.PARTS} | {
        "machine": results.machine(disk_sync_ms()),
        "versions": {system.name: system.version() for system in systems},
        "settings": {
            "rounds": given.rounds,
            "seconds": seconds,
            "built_by": given.built_by,
            "workers": max(1, threads() - 1),
        },
    }


def measure(parts: Mapping[str, Part], found: Results, file: Path) -> bool:
    """Adds the parts' figures to `found`. Goes on after a failure, and then returns False."""

    def save(measured: Results) -> None:
        for section, figures in measured.items():
            found[section] |= figures
        results.save(found, file)

    succeeded = True
    save({})
    for name, part in parts.items():
        print(f"==> {name}", file=sys.stderr)
        start = time.monotonic()
        problem = ""
        try:
            part(save)
        except Skipped as why:
            problem = f"skipped, because {why}"
        except Exception as error:
            if not isinstance(error, Failed):
                traceback.print_exc()
            problem = f"failed: {error}"
            succeeded = False
        took_s = round(time.monotonic() - start)
        # Only a full run can be resumed.
        if run := found["run"]:
            run["missing"].pop(name, None)
            run["missing"] |= {name: problem} if problem else {}
            run["took_s"][name] = took_s
            save({})
        print(f"==> {name}: {problem or 'done'}, {took_s} s", file=sys.stderr)
    return succeeded


def require_all(measured: Results) -> None:
    """Fails if a case has no result."""
    if problems := "; ".join(failures(measured)):
        raise Failed(problems)


def failures(value: Any) -> Iterator[str]:
    """Yields the first line of the error of each case without a result."""
    if isinstance(value, dict):
        if "failed" in value:
            yield value["failed"].splitlines()[0]
        value = list(value.values())
    for one in value if isinstance(value, list) else []:
        yield from failures(one)
