"""`scripts/request-costs`: compares what a put, a get and a key cost two servers."""

from __future__ import annotations

import json
import os
import statistics
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from testbed import Failed
from testbed.members import Members
from testbed.programs import output

KEYS_EACH_ROUND = 100_000
# The allocator and the log return their spare memory within this time.
SETTLE_S = 10
# The allocator rounds up to 16 bytes, so with one size a further byte costs either 0 or 16.
VALUE_SIZES = range(16, 32)


def bench(members: Members, *words: str) -> int:
    """Returns the number of operations."""
    leader = f"--endpoints=127.0.0.1:{members.ports[members.leader()]}"
    command = [os.environ["RINGFENCE_CLI"], "--json", leader, "bench", "--warmup=0s", "--keep"]
    result = json.loads(output(*command, *words).splitlines()[-1])
    if result["errors"]:
        raise Failed(f"the load has failed: {result['first_error']}")
    return int(result["ops"])


def cpu_ns(members: Members) -> int:
    """Reads the kernel's CPU clock of each member, which includes the threads that have ended."""
    return sum(time.clock_gettime_ns(~it.pid << 3 | 2) for it in members.processes.values())


def cpu_us_each(workload: str, members: Members) -> float:
    before = cpu_ns(members)
    operations = bench(members, workload, "--duration=4s", "--keys=1000")
    return (cpu_ns(members) - before) / operations / 1000


def memory(members: Members) -> int:
    status = Path(f"/proc/{members.processes[0].pid}/status").read_text()
    return int(status.split("RssAnon:")[1].split()[0]) * 1024


def bytes_each(keys: int, members: Members) -> float:
    before = memory(members)
    for size in VALUE_SIZES:
        share = [f"--keys={keys // len(VALUE_SIZES)}", f"--value-size={size}", f"--prefix={size}/"]
        bench(members, "get", "--duration=100ms", *share)
    time.sleep(SETTLE_S)
    return (memory(members) - before) / keys


def start(programs: list[str], size: int, cleanups: ExitStack) -> list[Members]:
    clusters = []
    for program in programs:
        home = Path(cleanups.enter_context(tempfile.TemporaryDirectory()))
        clusters.append(Members(home, size, cleanups, program))
        clusters[-1].start()
    return clusters


def main(programs: list[str], rounds: int) -> None:
    with ExitStack() as cleanups, ThreadPoolExecutor(2) as both:
        clusters = start(programs, 3, cleanups)
        for workload in ("put", "get"):
            measure = partial(cpu_us_each, workload)
            pairs = [list(both.map(measure, clusters)) for _ in range(rounds)]
            new, old = map(statistics.median, zip(*pairs, strict=True))
            ratios = [one / other for one, other in pairs]
            print(
                f"{workload}: {new:.1f} against {old:.1f} µs of CPU; median ratio "
                f"{statistics.median(ratios):.3f}, from {min(ratios):.3f} to {max(ratios):.3f}"
            )
    with ExitStack() as cleanups, ThreadPoolExecutor(2) as both:
        measure = partial(bytes_each, KEYS_EACH_ROUND * rounds)
        new, old = both.map(measure, start(programs, 1, cleanups))
        print(f"a key: {new:.1f} against {old:.1f} bytes of memory")


if __name__ == "__main__":
    main(sys.argv[1:3], int(sys.argv[3]))
