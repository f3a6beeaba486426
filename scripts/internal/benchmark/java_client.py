"""Measures Ringfence and the newest ZooKeeper through ZooKeeper's Java client and Curator.

Both systems run all the time and take turns. One JVM (Load.java) is the client of both.
"""

from __future__ import annotations

import json
import subprocess
import sys
import threading
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from typing import Any

from testbed import Failed
from testbed.zookeeper import QUIET

from . import turns
from .measuring import TICKS, machine_time, used
from .rounds import medians
from .systems.as_zookeeper import RingfenceAsZooKeeper
from .systems.jars import class_path
from .systems.system import System
from .systems.zookeeper import ZooKeeper
from .turns import Figures
from .warm import WarmZooKeeper

WORKLOADS = ["put", "get", "lock", "handoff", "watch"]
KEYS = 1000
# The small and the large size of each workload that runs on Ringfence alone.
SIZES = {"children": (100, 100_000), "watches": (100, 10_000)}
# ZooKeeper's rounds that don't count, so that its JVMs can compile the hot code. Ringfence has one.
WARMUP_ROUNDS = 6
WARM_WARMUP_ROUNDS = 3
WARM_WARMUP_ROUND_S = 2
PREPARED_WITHIN_S = 300


class Client:
    def __init__(self, classes: str, clients: int, seconds: int) -> None:
        self.clients, self.seconds = clients, seconds
        command = ["java", QUIET, "-cp", classes, "Load"]
        self.process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )

    def close(self) -> None:
        self.process.kill()
        self.process.wait()

    def read(self) -> str:
        assert self.process.stdout
        alarm = threading.Timer(PREPARED_WITHIN_S + self.seconds, self.process.kill)
        alarm.start()
        try:
            line: str = self.process.stdout.readline()
        finally:
            alarm.cancel()
        if not line:
            raise Failed("The Java client failed, or gave no result in time.")
        return line

    def run(self, system: System, workload: str, size: int, _round: int) -> Figures:
        def counters() -> list[float]:
            own = used([self.process.pid])[0]
            return [used(system.pids)[0], own, compiling(system.pids), *machine_time()]

        order = (system.endpoints, workload, size, self.clients, self.seconds)
        print(*order, file=self.process.stdin, flush=True)
        self.read()
        before = counters()
        result: Figures = json.loads(self.read())
        cpu, own, jit, whole, stolen = (b - a for a, b in zip(before, counters()))
        result |= {
            "cpu_us_per_op": cpu * 1e6 / result["ops"],
            "client_cpu_us_per_op": own * 1e6 / result["ops"],
            "resident_mib": used(system.pids)[1] / 2**20,
            "jit_share": max(0, jit) / max(cpu, 1 / TICKS),
            "stolen": stolen / max(1, whole),
            # The client ends at its first error.
            "errors": 0,
        }
        return result


def compiling(pids: list[int]) -> float:
    """Returns the processor seconds of the JVMs' compiler threads, which show how warm they are."""
    ticks = 0
    for pid in pids:
        for thread in Path(f"/proc/{pid}/task").iterdir():
            with suppress(FileNotFoundError, ProcessLookupError):
                name, fields = (thread / "stat").read_text().rsplit(")", 1)
                if "CompilerThre" in name:
                    ticks += sum(map(int, fields.split()[11:13]))
    return ticks / TICKS


def measure(
    programs: Path,
    versus: Path,
    clients: int,
    rounds: int,
    seconds: int,
    warm: WarmZooKeeper | None = None,
) -> dict[str, Any]:
    """Returns the results' part `java_client`. A single round is a quick look, with cold JVMs.

    The published run brings a `warm` ZooKeeper, and has no time for `SIZES`.
    """
    classes = class_path(Path(__file__).with_name("Load.java"))
    ours, theirs = (
        RingfenceAsZooKeeper(programs, versus),
        warm or ZooKeeper(programs, versus, classes),
    )
    systems = [ours, theirs]
    warmups = 1 if rounds == 1 else WARM_WARMUP_ROUNDS if warm else WARMUP_ROUNDS
    warmup_round_s = min(seconds, WARM_WARMUP_ROUND_S) if warm else seconds
    sized = {} if warm else SIZES
    versions = {system.name: system.version() for system in systems}
    with turns.running(systems), closing(Client(classes, clients, warmup_round_s)) as client:

        def turns_of(*sides: System) -> dict[str, dict[str, turns.Turn]]:
            return {
                name: {one.name: partial(client.run, one, name, KEYS) for one in sides}
                for name in WORKLOADS
            }

        print("The warm-up begins.", file=sys.stderr)
        turns.take(turns_of(theirs), warmups)
        turns.take(turns_of(ours), 1)
        print("The measurement begins.", file=sys.stderr)
        client.seconds = seconds
        workloads = turns.take(turns_of(ours, theirs), rounds)
        # These come last, since their nodes would count as memory of the workloads above.
        by_size = {
            name: {str(size): partial(client.run, ours, name, size) for size in both}
            for name, both in sized.items()
        }
        sizes = turns.take(by_size, rounds)
    return {
        "versions": versions,
        "settings": {
            "clients": clients,
            "rounds": rounds,
            "seconds": seconds,
            "warmup_s": warmups * len(WORKLOADS) * warmup_round_s + (warm.warmup_s if warm else 0),
        },
        "workloads": medians(workloads),
        "sizes": medians(sizes),
    }
