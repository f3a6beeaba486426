"""Warms ZooKeeper up. Its JVMs are slow until they have compiled the hot code."""

import sys
import time
from pathlib import Path

from .measuring import run, used
from .systems.setting import MACHINE, Setting
from .systems.zookeeper import ZooKeeper

# Workloads with their clients. So many clients keep the servers busy at any distance.
LOADS = [("put", 512), ("get", 512), ("lock", 256), ("handoff", 9), ("mixed", 512)]
IDLE_CORES, IDLE_WITHIN_S = 0.1, 10


class WarmZooKeeper(ZooKeeper):
    """Its start includes the warm-up."""

    def __init__(self, versus: Path, warmup_s: int, setting: Setting = MACHINE) -> None:
        super().__init__(None, versus, setting=setting)
        self.warmup_s = warmup_s

    def start(self, nodes: int) -> None:
        super().start(nodes)
        print(f"ZooKeeper warms up for {self.warmup_s} s.", file=sys.stderr)
        seconds = self.warmup_s // len(LOADS)
        for workload, clients in LOADS:
            run(self, workload, clients=clients, seconds=seconds, warmup=0, keep=True)
        # The compilers may still have a queue, and would take CPU time from the next system.
        for _ in range(IDLE_WITHIN_S):
            before = used(self.pids)[0]
            time.sleep(1)
            if used(self.pids)[0] - before < IDLE_CORES:
                break


class SharedZooKeeper(WarmZooKeeper):
    """Runs until `end`, so that several parts of a run share one warm-up."""

    def start(self, nodes: int) -> None:
        if not self.pids:
            super().start(nodes)

    def stop(self) -> None:
        """Leaves the servers to the next part."""

    def end(self) -> None:
        super().stop()
