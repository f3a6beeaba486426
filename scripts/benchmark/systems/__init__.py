"""The systems that the benchmark measures. `system.py` has their interface."""

from .etcd import Etcd
from .ringfence import Ringfence
from .zookeeper import ZooKeeper

WORKLOADS = ["put", "get", "stale-get", "mixed", "lock", "handoff", "semaphore", "elect", "watch", "renew", "hold"]
SYSTEMS = {"ringfence": Ringfence, "etcd": Etcd, "zookeeper": ZooKeeper}
TITLES = {"ringfence": "Ringfence", "etcd": "etcd", "zookeeper": "ZooKeeper"}
