"""The driver for Python and for Redis' protocol. ../interfaces/driver.py describes its lines."""

from __future__ import annotations

import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Protocol

TTL_S = 10
VALUE_BYTES = 256
STRIDE = 7919
WRITER_PAUSE_S = 0.01
# A watched value is the time of its put, or one of these.
HELLO, STOP = 0, 1

Release = Callable[[], object]


class Client(Protocol):
    def put(self, key: str, value: bytes) -> None: ...
    def lock(self, name: str, is_contended: bool) -> Release: ...
    def watch(self, prefix: str) -> Iterator[bytes]: ...


class Ringfence:
    def __init__(self, endpoints: list[str]) -> None:
        import ringfence

        self.client = ringfence.Client(endpoints)

    def put(self, key: str, value: bytes) -> None:
        self.client.kv.put(key, value)

    def lock(self, name: str, is_contended: bool) -> Release:
        lock = self.client.lock(name)
        lock.__enter__()
        return lambda: lock.__exit__(None, None, None)

    def watch(self, prefix: str) -> Iterator[bytes]:
        from ringfence import Put

        with self.client.watch(prefix=prefix) as changes:
            yield from (change.value for change in changes if isinstance(change, Put))


class Etcd:
    def __init__(self, endpoints: list[str]) -> None:
        import etcd3

        self.client = etcd3.client(*endpoints[0].split(":"))

    def put(self, key: str, value: bytes) -> None:
        self.client.put(key, value)

    def lock(self, name: str, is_contended: bool) -> Release:
        lock = self.client.lock(name, TTL_S)
        # A waiter misses a release that precedes its watch, and would then wait for ever.
        while not lock.acquire(timeout=1):
            pass
        return lambda: lock.release()

    def watch(self, prefix: str) -> Iterator[bytes]:
        events, cancel = self.client.watch_prefix(prefix)
        try:
            yield from (event.value for event in events)
        finally:
            cancel()


class Redis:
    def __init__(self, endpoints: list[str]) -> None:
        import redis

        url = f"redis://{endpoints[0]}"
        self.client = redis.Redis.from_url(url, max_connections=2000, socket_timeout=60)

    def put(self, key: str, value: bytes) -> None:
        self.client.set(key, value)

    def lock(self, name: str, is_contended: bool) -> Release:
        if is_contended:
            # redis-py's own waiters poll, so a hand-off would only measure their pause.
            import redis_lock

            lock = redis_lock.Lock(self.client, name, expire=TTL_S)
        else:
            lock = self.client.lock(name, timeout=TTL_S)
        lock.acquire()
        return lambda: lock.release()

    def watch(self, prefix: str) -> Iterator[bytes]:
        raise NotImplementedError


def now_us() -> int:
    return time.monotonic_ns() // 1000


def value_of(number: int) -> bytes:
    return b"%0*d" % (VALUE_BYTES, number)


class Turn:
    def __init__(self, client: Client, name: str, numbers: list[int]) -> None:
        self.client = client
        self.name = name
        self.callers, self.keys, duration_us, self.settle_us = numbers
        self.end_us = now_us() + duration_us
        self.duration_us = duration_us
        self.released_us = 0
        self.samples: list[int] = []
        self.pool = ThreadPoolExecutor(self.callers)

    def repeat(self, operation: Callable[[int, int], object]) -> None:
        def call(caller: int) -> None:
            step = caller
            while step == caller or now_us() < self.end_us:
                begun = now_us()
                operation(caller, step)
                self.samples.append(now_us() - begun)
                step += self.callers

        list(self.pool.map(call, range(self.callers)))

    def put(self) -> None:
        value = value_of(0)
        self.repeat(lambda _, step: self.client.put(f"keys/{step * STRIDE % self.keys:08}", value))

    def lock(self) -> None:
        self.repeat(lambda caller, _: self.client.lock(f"{self.name}-{caller}", False)())

    def handoff(self) -> None:
        def wait(_caller: int) -> None:
            release = self.client.lock(self.name, True)
            self.samples.append(now_us() - self.released_us)
            self.released_us = now_us()
            release()

        while not self.samples or now_us() < self.end_us:
            release = self.client.lock(self.name, True)
            waiters = self.pool.map(wait, range(self.callers))
            time.sleep(self.settle_us / 1e6)
            self.released_us = now_us()
            release()
            list(waiters)

    def watch(self) -> None:
        listening: set[int] = set()

        def listen(_caller: int) -> None:
            for value in self.client.watch(f"{self.name}/"):
                listening.add(threading.get_ident())
                if int(value) == STOP:
                    return
                if int(value) != HELLO:
                    self.samples.append(now_us() - int(value))

        def write(number: int) -> None:
            self.client.put(f"{self.name}/key", value_of(number))
            time.sleep(WRITER_PAUSE_S)

        watchers = self.pool.map(listen, range(self.callers))
        while len(listening) < self.callers:
            write(HELLO)
        end_us = now_us() + self.duration_us
        while now_us() < end_us:
            write(now_us())
        write(STOP)
        list(watchers)


def main() -> None:
    kinds: dict[str, Callable[[list[str]], Client]]
    kinds = {"ringfence": Ringfence, "etcd": Etcd, "redis": Redis}
    client = kinds[sys.argv[1]](sys.argv[2].split(","))
    for line in sys.stdin:
        workload, name, *numbers = line.split()
        begun = now_us()
        turn = Turn(client, name, list(map(int, numbers)))
        getattr(turn, workload)()
        print(now_us() - begun, *turn.samples, flush=True)
        turn.pool.shutdown()


if __name__ == "__main__":
    main()
