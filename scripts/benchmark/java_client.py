"""Measures Ringfence and the newest ZooKeeper through ZooKeeper's Java client and Curator.

Both systems run all the time and take turns. One JVM (Load.java) is the client of both.
"""

from __future__ import annotations

import json
import subprocess
import sys
import threading
from contextlib import ExitStack, suppress
from pathlib import Path
from statistics import median
from typing import Any

from testbed import Failed

from .measuring import TICKS, machine_time, used
from .rounds import NODES, told
from .systems.as_zookeeper import RingfenceAsZooKeeper
from .systems.jars import class_path
from .systems.zookeeper import QUIET, ZooKeeper
from .warm import WarmZooKeeper

WORKLOADS = ["put", "get", "lock", "handoff", "watch"]
KEYS = 1000
# The small and the large size of each workload that runs on Ringfence alone.
SIZES = {"children": (100, 100_000), "watches": (100, 10_000)}
# ZooKeeper's rounds that don't count, so that its JVMs can compile the hot code. Ringfence has one.
WARMUP_ROUNDS = 6
WARM_WARMUP_ROUNDS = 3
PREPARED_WITHIN_S = 300

Figures = dict[str, float]
Rounds = dict[str, dict[str, list[Figures]]]


class Client:
    def __init__(self, classes: str, clients: int, seconds: int) -> None:
        self.clients, self.seconds = clients, seconds
        command = ["java", QUIET, "-cp", classes, "Load"]
        self.process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )

    def stop(self) -> None:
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

    def run(
        self, title: str, system: RingfenceAsZooKeeper | ZooKeeper, workload: str, size: int = KEYS
    ) -> Figures:
        def counters() -> list[float]:
            own = used([self.process.pid])[0]
            return [*used(system.pids)[:2], own, compiling(system.pids), *machine_time()]

        order = (system.endpoints, workload, size, self.clients, self.seconds)
        print(*order, file=self.process.stdin, flush=True)
        self.read()
        before = counters()
        result: Figures = json.loads(self.read())
        cpu, written, own, jit, whole, stolen = (b - a for a, b in zip(before, counters()))
        result |= {
            "cpu_us_per_op": cpu * 1e6 / result["ops"],
            "client_cpu_us_per_op": own * 1e6 / result["ops"],
            "disk_bytes_per_op": written / result["ops"],
            "resident_mib": used(system.pids)[2] / 2**20,
            "jit_share": max(0, jit) / max(cpu, 1 / TICKS),
            "stolen": stolen / max(1, whole),
            # The client ends at its first error.
            "errors": 0,
        }
        print(f"{title}: {system.name} {workload}, {size} nodes: {told(result)}", file=sys.stderr)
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


def medians(measured: Rounds) -> dict[str, dict[str, Figures]]:
    def middle(rounds: list[Figures]) -> Figures:
        return {figure: median(one[figure] for one in rounds) for figure in rounds[0]}

    return {
        case: {side: middle(of) for side, of in sides.items()} for case, sides in measured.items()
    }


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
    systems: list[RingfenceAsZooKeeper | ZooKeeper] = [ours, theirs]
    warmups = 1 if rounds == 1 else WARM_WARMUP_ROUNDS if warm else WARMUP_ROUNDS
    sized = {} if warm else SIZES
    workloads: Rounds = {name: {ours.name: [], theirs.name: []} for name in WORKLOADS}
    sizes: Rounds = {name: {str(size): [] for size in both} for name, both in sized.items()}
    with ExitStack() as running:
        for system in systems:
            running.callback(system.stop)
            system.start(NODES)
        versions = {system.name: system.version() for system in systems}
        client = Client(classes, clients, seconds)
        running.callback(client.stop)
        for turn in range(warmups + 1):
            for name in WORKLOADS:
                client.run("warm-up", theirs if turn < warmups else ours, name)
        for turn in range(rounds):
            for name in WORKLOADS:
                for system in systems:
                    workloads[name][system.name].append(
                        client.run(f"round {turn + 1}", system, name)
                    )
            systems.reverse()
        # These come last, since their nodes would count as memory of the workloads above.
        for turn in range(rounds):
            for name, both in sized.items():
                for size in sorted(both, reverse=turn % 2 == 1):
                    sizes[name][str(size)].append(client.run(f"round {turn + 1}", ours, name, size))
    return {
        "versions": versions,
        "settings": {
            "clients": clients,
            "rounds": rounds,
            "seconds": seconds,
            "warmup_s": warmups * len(WORKLOADS) * seconds + (warm.warmup_s if warm else 0),
        },
        "workloads": medians(workloads),
        "sizes": medians(sizes),
    }
