"""Counts elections and failed writes in conditions that are poor, but take no member away."""

from __future__ import annotations

import os
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import partial
from threading import Event

from benchmark.systems.setting import Setting
from clusters import Cluster, firewall
from elections import Writer
from testbed import free_ports, port_of


@contextmanager
def losing_packets(cluster: Cluster) -> Iterator[None]:
    cluster.start()
    some = "-m statistic --mode random --probability 0.02"
    with firewall(f"INPUT {cluster.between_members} {some} -j DROP"):
        yield


@contextmanager
def starved(loops_per_cpu: int, cluster: Cluster) -> Iterator[None]:
    cluster.start()
    # Each loop ends by itself when this program is gone.
    loop = f"while kill -0 {os.getpid()}; do :; done"
    with ExitStack() as cleanups:
        for _ in range(loops_per_cpu * len(os.sched_getaffinity(0))):
            cleanups.callback(cleanups.enter_context(subprocess.Popen(["sh", "-c", loop])).kill)
        yield


@contextmanager
def far_apart(cluster: Cluster) -> Iterator[None]:
    servers = cluster.servers
    spare = free_ports(len(servers.all))
    with Setting("far", round_trip_ms=300).links([*map(port_of, servers.peers)], spare) as ports:
        servers.peer_addresses = [f"127.0.0.1:{port}" for port in ports]
        cluster.start()
        yield


# Each of these starts the cluster.
STRAINS: dict[str, Callable[[Cluster], AbstractContextManager[None]]] = {
    "2 % of the packets are lost": losing_packets,
    "16 busy loops on each CPU": partial(starved, 16),
    "64 busy loops on each CPU": partial(starved, 64),
    "A round trip of 300 ms": far_apart,
}


def measure(cluster: Cluster, strain: str, minutes: int) -> None:
    """Prints what a plain writer at each member sees."""
    over = Event()
    with STRAINS[strain](cluster):
        term = cluster.term()
        writers = [Writer(port, over) for port in cluster.servers.ports]
        for writer in writers:
            writer.start()
        time.sleep(60 * minutes)
        over.set()
        for writer in writers:
            writer.join()
            writer.expect_one_effect_each()
        elections = cluster.term() - term
    failed = sum(writer.failed for writer in writers)
    writes = failed + sum(len(writer.acknowledged) for writer in writers)
    print(f"{strain}: {elections} elections, {failed} of {writes} writes failed")
