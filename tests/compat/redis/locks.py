"""The usual hand-written lock, redis-py's Lock, and python-redis-lock. See programs.py."""

from __future__ import annotations

import sys
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from threading import Lock
from typing import Any, Callable

import redis
import redis_lock
from redis.sentinel import Sentinel

TTL_S = 600


class HandWritten:
    def __init__(self, server: Any, name: str) -> None:
        self.server, self.name, self.id = server, name, str(uuid.uuid4())

    def acquire(self, blocking: bool = True) -> bool:
        while not self.server.set(self.name, self.id, nx=True, ex=TTL_S):
            if not blocking:
                return False
            time.sleep(0.001)
        return True

    def release(self) -> None:
        with self.server.pipeline(True) as pipe:
            pipe.watch(self.name)
            assert pipe.get(self.name) == self.id
            pipe.multi()
            pipe.delete(self.name)
            assert pipe.execute() == [1]


def proxied(**options: Any) -> Any:
    return redis.Redis.from_url(f"redis://{sys.argv[1]}", socket_timeout=60, **options)


def by_sentinels() -> Any:
    members = [address.split(":") for address in sys.argv[2].split(",")]
    sentinels = Sentinel([(host, int(port)) for host, port in members], socket_timeout=60)
    return sentinels.master_for("mymaster")


KINDS: list[Callable[[], Any]] = [
    lambda: HandWritten(proxied(decode_responses=True), "hand-written"),
    lambda: proxied(protocol=2).lock("redis-py-2", timeout=TTL_S, sleep=0.01),
    lambda: proxied(protocol=3).lock("redis-py-3", timeout=TTL_S, sleep=0.01),
    lambda: by_sentinels().lock("redis-py-sentinel", timeout=TTL_S, sleep=0.01),
    lambda: redis_lock.Lock(proxied(), "python-redis-lock", expire=TTL_S),
]


def contend(make: Callable[[], Any], inside: Lock) -> None:
    lock = make()
    for _ in range(3):
        assert lock.acquire()
        assert inside.acquire(blocking=False), "two owners"
        time.sleep(0.005)
        inside.release()
        lock.release()


def main() -> None:
    owners, rivals = [make() for make in KINDS], [make() for make in KINDS]
    assert all(owner.acquire(blocking=False) for owner in owners)
    # An answered write took effect exactly once. Only a broken connection leaves that open.
    counter, answered, sent = proxied(retry=None), 0, 0
    print("ready", flush=True)
    while not Path("killed").exists():
        for rival in rivals:
            with suppress(redis.RedisError):
                assert not rival.acquire(blocking=False), "two owners"
        with suppress(redis.RedisError):
            sent += 1
            count = counter.incr("counter")
            answered += 1
            assert answered <= count <= sent
        time.sleep(0.05)
    for make, owner, rival in zip(KINDS, owners, rivals):
        assert not rival.acquire(blocking=False), "two owners"
        if not isinstance(owner, HandWritten):
            owner.extend(TTL_S)
        owner.release()
        with ThreadPoolExecutor() as threads:
            list(threads.map(contend, [make] * 3, [Lock()] * 3))


main()
