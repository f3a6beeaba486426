"""The work of each protocol's callers on one member.

Each function returns calls by name. A call that doesn't raise is repeated. Watches and waits last
until `cleanups` ends them.
"""

from __future__ import annotations

import json
import random
from collections.abc import Callable, Iterable
from contextlib import ExitStack

from testbed import Failed, expect
from wire import NEEDS_LEADER, Grpc, http_call, http_open, kazoo, message, redis

Calls = dict[str, Callable[[], object]]

TTL_S = 120
SESSION_S = 30
# A member may refuse this caller at once, because it retries by itself.
IMPATIENT = "watch that needs a leader"
IDLE = "idle session"


def follow(stream: Iterable[object]) -> None:
    for _ in stream:
        pass
    raise Failed("the stream has ended")


def open_session(port: int, ttl_s: float = TTL_S) -> str:
    return str(json.loads(http_call(port, "POST", f"sessions?ttl={ttl_s * 1000:.0f}ms"))["session"])


def grant_lease(member: Grpc, ttl_s: int = TTL_S) -> int:
    lease = random.randrange(1, 1 << 62)
    member.call("/etcdserverpb.Lease/LeaseGrant", ttl_s, lease)
    return lease


def plain_grpc(port: int, name: str, cleanups: ExitStack) -> Calls:
    member = Grpc(port, cleanups)
    key = name.encode()
    holder, waiter = (int(open_session(port), 16) for _ in range(2))
    member.call("/ringfence.v1.Lock/Acquire", key + b"-lock", holder)
    return {
        "write": lambda: member.call("/ringfence.v1.Kv/Put", key),
        "read": lambda: member.call("/ringfence.v1.Kv/Range", key),
        "renewal": lambda: member.call("/ringfence.v1.Session/RenewOnce", holder),
        "wait": lambda: member.call("/ringfence.v1.Lock/Acquire", key + b"-lock", waiter),
        "watch": lambda: follow(member.stream("/ringfence.v1.Watch/Watch", message(1, key))),
    }


def plain_http(port: int, name: str, cleanups: ExitStack) -> Calls:
    http_call(port, "PUT", f"kv/{name}")
    lock = f"locks/{name}-lock/hold?ttl={SESSION_S}s"
    held = http_open(port, "POST", lock, cleanups)
    return {
        "write": lambda: http_call(port, "PUT", f"kv/{name}"),
        "read": lambda: http_call(port, "GET", f"kv/{name}"),
        "hold": lambda: follow(held),
        "wait": lambda: follow(http_open(port, "POST", lock, cleanups)),
        "watch": lambda: follow(http_open(port, "GET", f"kv/{name}?watch", cleanups)),
    }


def etcd(port: int, name: str, cleanups: ExitStack) -> Calls:
    member = Grpc(port, cleanups)
    key = name.encode()
    holder, waiter = (grant_lease(member) for _ in range(2))
    member.call("/v3lockpb.Lock/Lock", key + b"-lock", holder)
    watch = "/etcdserverpb.Watch/Watch"
    return {
        "write": lambda: member.call("/etcdserverpb.KV/Put", key),
        "read": lambda: member.call("/etcdserverpb.KV/Range", key),
        "renewal": lambda: next(member.stream("/etcdserverpb.Lease/LeaseKeepAlive", holder)),
        "wait": lambda: member.call("/v3lockpb.Lock/Lock", key + b"-lock", waiter),
        "watch": lambda: follow(member.stream(watch, message(key))),
        IMPATIENT: lambda: follow(member.stream(watch, message(key), metadata=NEEDS_LEADER)),
    }


def zookeeper(port: int, name: str, cleanups: ExitStack) -> Calls:
    busy, idle = (kazoo([port], SESSION_S, cleanups) for _ in range(2))
    path = busy.create(f"/{name}", ephemeral=True)
    busy_states: list[str] = []
    idle_states: list[str] = []
    busy.add_listener(busy_states.append)
    idle.add_listener(idle_states.append)
    return {
        "write": lambda: busy.set(path, b""),
        "read": lambda: (busy.sync(path), busy.get(path)),
        "busy session": lambda: expect(busy_states, []),
        IDLE: lambda: expect(idle_states, []),
    }


def redis_py(port: int, name: str, cleanups: ExitStack) -> Calls:
    client = redis(port, cleanups)
    lock = client.lock(f"{name}-lock", timeout=TTL_S, thread_local=False)
    lock.acquire()
    subscriber = client.pubsub()
    subscriber.subscribe(name)
    return {
        "write": lambda: client.incr(name),
        "read": lambda: client.get(name),
        "renewal": lock.reacquire,
        "watch": lambda: subscriber.get_message(timeout=0),
    }


CALLERS = {
    "gRPC": plain_grpc,
    "HTTP": plain_http,
    "etcd": etcd,
    "ZooKeeper": zookeeper,
    "Redis": redis_py,
}
