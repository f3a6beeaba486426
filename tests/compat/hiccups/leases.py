"""Measures how long a renewal takes that reaches the leader just as the leader is cut off.

The holder turns to the next member after an error, and never by a timeout of its own. It renews
after a third of its TTL, so its lease survives if the renewal takes less than two thirds.
"""

from __future__ import annotations

import random
import statistics
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress

from callers import grant_lease, open_session
from clusters import Cluster
from wire import TIMEOUT_S, Grpc, http_call, kazoo, redis

# Renews at the member with this place, where the leader has the place 0.
Renewal = Callable[[int], object]

TTLS_S: dict[str, list[float]] = {
    "gRPC": [1.5, 2, 3, 10],
    "HTTP": [1.5, 2, 3, 10],
    "etcd": [2, 3, 10],
    "ZooKeeper": [4, 6, 10],
    "Redis": [1.5, 2, 3, 10],
}


def hold(protocol: str, ports: list[int], ttl_s: float, cleanups: ExitStack) -> Renewal:
    if protocol == "ZooKeeper":
        client = kazoo(ports, ttl_s, cleanups)
        return lambda _: client.sync("/")
    if protocol == "Redis":
        clients = [redis(port, cleanups) for port in ports]
        key = str(random.random())
        clients[0].set(key, "", ex=TIMEOUT_S)
        return lambda place: clients[place].pexpire(key, int(ttl_s * 1000))
    members = [Grpc(port, cleanups) for port in ports]
    if protocol == "etcd":
        lease = grant_lease(members[0], int(ttl_s))
        return lambda place: next(
            members[place].stream("/etcdserverpb.Lease/LeaseKeepAlive", lease)
        )
    session = open_session(ports[0], ttl_s)
    if protocol == "HTTP":
        return lambda place: http_call(ports[place], "POST", f"sessions/{session}/renew")
    return lambda place: members[place].call("/ringfence.v1.Session/RenewOnce", int(session, 16))


def time_of(renew: Renewal) -> float:
    """Returns infinity if no member renews the lease."""
    began = time.monotonic()
    for attempt in range(30):
        with suppress(Exception):
            renew(attempt % 3)
            return time.monotonic() - began
        time.sleep(0.02)
    return float("inf")


def measure(cluster: Cluster, times: int) -> None:
    cases = [(protocol, ttl_s) for protocol, ttls_s in TTLS_S.items() for ttl_s in ttls_s]
    rounds = []
    for _ in range(times):
        leader = cluster.leader()
        ports = {name: them[leader:] + them[:leader] for name, them in cluster.ports.items()}
        with ExitStack() as cleanups, ThreadPoolExecutor(len(cases)) as pool:
            held = [pool.submit(hold, name, ports[name], ttl_s, cleanups) for name, ttl_s in cases]
            renewals = [holder.result() for holder in held]
            with cluster.cut_off(leader):
                rounds.append(list(pool.map(time_of, renewals)))
        time.sleep(2)
        cluster.settle()
    for (protocol, ttl_s), took in zip(cases, zip(*rounds)):
        survived = sum(seconds < ttl_s * 2 / 3 for seconds in took)
        median = f"{statistics.median(took):.2f} s in the median"
        print(f"{protocol}, TTL {ttl_s:g} s: renewed after {median}, in time {survived} of {times}")
