"""Measures what the protection against damage costs, as ratios to an earlier server.

    RINGFENCE_CLI=… PYTHONPATH=tests/support python3 tests/compat/disks/costs.py NEW OLD [ROUNDS]

NEW and OLD are optimised builds of ringfenced. The data lies in TMPDIR, which needs 4 GiB.
"""

from __future__ import annotations

import json
import os
import signal
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

from testbed import expect, until
from testbed.members import Members

# Versions need different room for the same entries, so the puts count, and not the file's size.
LOG_PUTS = 6000
CHECKS_WITHOUT_PAUSE = "--scrub-interval-ms=1"
NO_SNAPSHOTS = (f"--snapshot-bytes={1 << 40}", "--snapshot-entries=1000000000")


@contextmanager
def cluster(program: str, count: int, *flags: str) -> Iterator[Members]:
    with tempfile.TemporaryDirectory() as directory, ExitStack() as cleanups:
        members = Members(Path(directory), count, cleanups, program)
        members.disks = Path(directory)
        members.advertised = members.endpoints.split(",")
        members.flags += flags
        members.start()
        yield members


def puts(members: Members, options: str) -> dict[str, float]:
    lines = members.cli("bench", "put", "--warmup=0s", *options.split())
    result: dict[str, float] = json.loads(lines.splitlines()[-1])
    expect(result["errors"], 0)
    return result


def cpu_s(members: Members) -> float:
    stats = (
        Path(f"/proc/{process.pid}/stat").read_text() for process in members.processes.values()
    )
    ticks = sum(int(field) for stat in stats for field in stat.rpartition(")")[2].split()[11:13])
    return ticks / os.sysconf("SC_CLK_TCK")


def put_cpu_us(program: str) -> float:
    with cluster(program, 3) as members:
        before = cpu_s(members)
        done = puts(members, "--clients=64 --duration=3s")["ops"]
        return (cpu_s(members) - before) / done * 1e6


def lone_put_ms(program: str) -> float:
    with cluster(program, 3) as members:
        return puts(members, "--clients=1 --duration=2s")["p50_ms"]


def p99_ms(program: str, *flags: str) -> float:
    with cluster(program, 3, *flags) as members:
        puts(members, "--clients=8 --duration=1s --value-size=20000")
        return puts(members, "--clients=16 --duration=3s")["p99_ms"]


@contextmanager
def stopped_with_long_log(program: str) -> Iterator[Members]:
    with cluster(program, 1, *NO_SNAPSHOTS) as members:
        options = "--clients=4 --duration=100ms --value-size=100000 --keys=100"
        done = 0.0
        while done < LOG_PUTS:
            done += puts(members, options)["ops"]
        members.stop(0, how=signal.SIGTERM)
        yield members


def start_s(members: Members) -> float:
    os.sync()
    began = time.monotonic()
    members.launch(0)
    until("the member serves", lambda: members.serves(0), pause_s=0.01)
    took = time.monotonic() - began
    members.stop(0, how=signal.SIGTERM)
    return took


def compare(name: str, rounds: int, new: Callable[[], float], old: Callable[[], float]) -> None:
    """Alternates the order, so that a drift of the machine favours neither."""
    figures: dict[Callable[[], float], list[float]] = {new: [], old: []}
    for number in range(rounds):
        for measure in (new, old) if number % 2 else (old, new):
            figures[measure].append(measure())
    ratios = sorted(one / other for one, other in zip(figures[new], figures[old], strict=True))
    medians = " / ".join(f"{statistics.median(one):.3g}" for one in figures.values())
    spread = f"{ratios[0]:.2f} to {ratios[-1]:.2f}"
    print(f"{name}: {medians}, ratio {statistics.median(ratios):.2f} ({spread})", flush=True)


def main() -> None:
    if len(sys.argv) not in (3, 4):
        sys.exit(__doc__)
    new, old, rounds = *sys.argv[1:3], int(sys.argv[3]) if sys.argv[3:] else 8
    # Each has a log of its own, because the new server may raise the level beyond the old one's.
    with stopped_with_long_log(new) as newer, stopped_with_long_log(old) as older:
        starts = partial(start_s, newer), partial(start_s, older)
        compare("A start with 600 MB of entries, s", rounds, *starts)
    compare("CPU time of a put, µs", rounds, partial(put_cpu_us, new), partial(put_cpu_us, old))
    compare("A lone put, ms", rounds, partial(lone_put_ms, new), partial(lone_put_ms, old))
    checking = partial(p99_ms, new, CHECKS_WITHOUT_PAUSE)
    compare("The p99 of puts during a check, ms", rounds, checking, partial(p99_ms, old))


if __name__ == "__main__":
    main()
