"""The systems that the benchmark measures. `system.py` has their interface."""

from collections.abc import Callable
from pathlib import Path

from .etcd import Etcd
from .ringfence import Ringfence
from .system import System
from .zookeeper import ZooKeeper

WORKLOADS = ["put", "get", "stale-get", "mixed", "lock", "handoff", "semaphore", "elect", "watch", "renew", "hold"]
SYSTEMS: dict[str, Callable[[Path, Path], System]] = {"ringfence": Ringfence, "etcd": Etcd, "zookeeper": ZooKeeper}
TITLES = {"ringfence": "Ringfence", "etcd": "etcd", "zookeeper": "ZooKeeper"}
