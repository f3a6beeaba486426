"""A driver that holds a storm's locks and watches, and the record of what it reported."""

import json
import subprocess
import threading
from collections import defaultdict
from collections.abc import Sequence
from typing import Any

from storm_cluster import TXN_KEYS, Cluster, chunks
from testbed import PATIENCE_S, Failed

# A holder begins this many locks or watches at once.
JOBS_AT_ONCE = 100


class Holder:
    """`drivers.py` describes the commands and events."""

    def __init__(self, client: str, command: list[str], cluster: Cluster) -> None:
        self.client, self.cluster = client, cluster
        self.locks: list[str] = []
        self.watches: list[str] = []
        self.released: set[str] = set()
        # The revisions that each watch must report, and the values of each event by its job.
        self.written: dict[str, list[int]] = defaultdict(list)
        self.events: dict[str, dict[str, list[Any]]] = defaultdict(lambda: defaultdict(list))
        self.arrived = threading.Condition()
        self.is_over = False
        members = cluster.members
        with (members.directory / f"{client}.log").open("w") as log:
            self.process = subprocess.Popen(
                command,
                env=members.environment | members.operator,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                text=True,
            )
        reader = threading.Thread(target=self.read)
        reader.start()
        cluster.cleanups.callback(self.process.wait)
        cluster.cleanups.callback(reader.join)
        cluster.cleanups.callback(self.process.kill)

    def read(self) -> None:
        assert self.process.stdout
        try:
            for line in self.process.stdout:
                event = json.loads(line)
                with self.arrived:
                    self.events[event["event"]][event["id"]].append(event["value"])
                    self.arrived.notify()
        finally:
            with self.arrived:
                self.is_over = True
                self.arrived.notify()

    def send(self, do: str, jobs: Sequence[str], **fields: object) -> None:
        lines = (json.dumps({"do": do, "id": job, "name": job, **fields}) for job in jobs)
        print(*lines, sep="\n", file=self.process.stdin, flush=True)

    def expect(self, event: str, job: str, count: int = 1) -> None:
        values, ended = self.events[event][job], self.events["ended"]
        with self.arrived:
            self.arrived.wait_for(
                lambda: len(values) >= count or job in ended or self.is_over, PATIENCE_S
            )
        if len(values) < count:
            why = "its driver has exited" if self.is_over else ended.get(job, "it goes on")
            raise Failed(f"{job} reported `{event}` {len(values)} times, not {count}: {why}")

    def begin(self, do: str, jobs: list[str], event: str, **fields: object) -> None:
        for chunk in chunks(jobs, JOBS_AT_ONCE):
            self.send(do, chunk, **fields)
            for job in chunk:
                self.expect(event, job)

    def hold(self, locks: int, watches: int, ttl_s: int) -> None:
        self.locks = [f"{self.client}-lock/{number:06}" for number in range(locks)]
        self.watches = [f"{self.client}-quiet/{number:06}/" for number in range(watches)]
        self.begin("lock", self.locks, "acquired", ttl=ttl_s * 1000, detached=True)
        self.begin("watch", self.watches, "snapshot")

    def stored_locks(self) -> int:
        return self.cluster.count(f"{self.client}-lock")

    def write(self, watches: list[str]) -> None:
        """Creates one key for each of these watches."""
        for chunk in chunks(watches, TXN_KEYS):
            keys = [f"{watch}{len(self.written[watch])}" for watch in chunk]
            revision = self.cluster.create(keys)
            for watch in chunk:
                self.written[watch].append(revision)

    def rob(self) -> None:
        """Releases one more lock by force."""
        lock = self.locks[len(self.released)]
        self.released.add(lock)
        self.cluster.release(lock, self.events["acquired"][lock][0])

    def catch_up(self) -> None:
        """Waits until the client has reported all writes and forced releases."""
        for watch, revisions in self.written.items():
            self.expect("change", watch, len(revisions))
        for lock in self.released:
            self.expect("lost", lock)

    def losses(self) -> dict[str, int]:
        """Counts the harm so far. Call it after `catch_up`."""
        kept = [lock for lock in self.locks if lock not in self.released]
        stored = self.stored_locks()
        with self.arrived:
            lost, changes, snapshots = (self.events[one] for one in ("lost", "change", "snapshot"))
            return {
                "locks_lost_by_client": sum(bool(lost.get(lock)) for lock in kept),
                "locks_lost_by_cluster": len(kept) - stored,
                # A second snapshot stands for events that the watch couldn't deliver.
                "watches_wrong": sum(
                    changes[watch] != [[revision, 1] for revision in self.written[watch]]
                    or len(snapshots[watch]) != 1
                    for watch in self.watches
                ),
            }


class EtcdHolder(Holder):
    def rob(self) -> None:
        """The clients of other systems notice no forced release."""


class RedisHolder(EtcdHolder):
    def hold(self, locks: int, watches: int, ttl_s: int) -> None:
        """A subscription can't resume, so this holder has no watches."""
        super().hold(locks, 0, ttl_s)

    def stored_locks(self) -> int:
        return self.cluster.count("redis/0/redis-lock")


class ZooKeeperHolder(EtcdHolder):
    writes = 0

    def write(self, watches: list[str]) -> None:
        """Only ZooKeeper's protocol can write a node, so the driver does it."""
        self.writes += 1
        self.send("write", watches, number=self.writes)
        for watch in watches:
            self.written[watch].append(self.writes)

    def stored_locks(self) -> int:
        """Each lock is a node, with a child while it is held."""
        return self.cluster.count("zk/zookeeper-lock") - len(self.locks)


OTHERS = {"etcd": EtcdHolder, "zookeeper": ZooKeeperHolder, "redis": RedisHolder}
