"""Gives each copy of the program in `calls` its pair of servers, and adds up what they report."""

import json
import math
import subprocess
from argparse import Namespace
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import install
from builds import ROOT
from testbed import Failed, reserve_port
from testbed.etcd import EtcdMembers
from testbed.members import Members

SEEDS_PER_PAIR = 1_000_000
# Go's collector would otherwise take much of the time, on such small heaps.
THRIFTY_GO = {"GOGC": "400", "GOMAXPROCS": "1"}


def run_pair(program: Path, seed: int, flags: list[str]) -> Counter[str]:
    logs = install.log_directory(f"calls-{seed}")
    with ExitStack() as cleanups:
        etcd = EtcdMembers(logs, 1, cleanups)
        etcd.environment |= THRIFTY_GO | {"ETCD_UNSAFE_NO_FSYNC": "true"}
        etcd.start()
        ours = Members(logs, 1, cleanups)
        metrics = f"127.0.0.1:{reserve_port(cleanups)}"
        ours.flags = [f"--snapshot-bytes={1 << 20}", f"--metrics-listen={metrics}"]
        command = [str(program), *flags, f"-seed={seed}", f"-etcd={etcd.endpoints}"]
        done = subprocess.run(
            [*command, f"-ringfence={ours.endpoints}", f"-metrics={metrics}", *ours.command(0)],
            env=ours.environment | THRIFTY_GO,
            stdout=cleanups.enter_context((logs / "calls.log").open("wb")),
            stderr=cleanups.enter_context((logs / "ringfence.log").open("wb")),
            check=False,
        )
    report = (logs / "calls.log").read_text(errors="replace")
    if done.returncode:
        print(report, flush=True)
        raise Failed(f"see above, and the logs in {logs}")
    return Counter(json.loads(report.partition("counts ")[2].splitlines()[0]))


def compare(options: Namespace) -> None:
    program = install.calls()
    pairs = min(options.pairs, options.calls)
    flags = [
        f"-calls={math.ceil(options.calls / pairs)}",
        f"-faults={options.faults}",
        f"-rapid.shrinktime={options.shrink}s",
        f"-manual={ROOT}/docs/from-etcd.md",
    ]
    seeds = [options.seed + pair * SEEDS_PER_PAIR for pair in range(pairs)]
    with ThreadPoolExecutor(pairs) as pool:
        counts = sum(pool.map(lambda seed: run_pair(program, seed, flags), seeds), Counter[str]())
    print("\n".join(f"{count:>9} {name}" for name, count in sorted(counts.items())), flush=True)
