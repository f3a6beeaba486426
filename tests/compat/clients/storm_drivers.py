"""The storm's drivers on kazoo and redis-py. They know only the commands that the storm sends."""

import itertools
import json
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any

import redis
from kazoo.client import KazooClient, KazooState
from kazoo.retry import KazooRetry

SAYING = threading.Lock()


def say(job: str, event: str, value: object) -> None:
    with SAYING:
        print(json.dumps({"id": job, "event": event, "value": value}), flush=True)


class ZooKeeper:
    """One session holds all locks. A node's data is the number of its last write."""

    def __init__(self, addresses: list[str], ttl_s: int) -> None:
        self.retry = KazooRetry(max_tries=-1, max_delay=1)
        self.client = KazooClient(",".join(addresses), ttl_s, connection_retry=self.retry.copy())
        self.held: list[str] = []
        self.client.add_listener(self.notice)
        self.client.start()

    def notice(self, state: str) -> None:
        while state == KazooState.LOST and self.held:
            say(self.held.pop(), "lost", True)

    def lock(self, job: str, _: int) -> None:
        self.client.Lock(f"/{job}").acquire()
        self.held.append(job)
        say(job, "acquired", 0)

    def watch(self, job: str, _: int) -> None:
        seen = set()

        def report(data: bytes, *_: object) -> None:
            # A repeated write changes the node again.
            if data not in seen:
                seen.add(data)
                say(job, "change" if data else "snapshot", [int(data or 0), 1])

        self.client.create(f"/{job}node", makepath=True)
        self.client.DataWatch(f"/{job}node", report)

    def write(self, job: str, number: int) -> None:
        self.retry.copy()(self.client.set, f"/{job}node", str(number).encode())


class Redis:
    """redis-py knows one address and renews nothing, so this class does both for it."""

    def __init__(self, addresses: list[str], ttl_s: int) -> None:
        places = (address.split(":") for address in addresses)
        self.clients = itertools.cycle(
            redis.Redis(host, int(port), socket_timeout=2, retry=None) for host, port in places
        )
        self.client, self.ttl_s = next(self.clients), ttl_s
        self.held: dict[str, Any] = {}
        threading.Thread(target=self.keep_renewing, daemon=True).start()

    def lock(self, job: str, _: int) -> None:
        lock = self.client.lock(job, timeout=self.ttl_s, thread_local=False)
        lock.acquire()
        self.held[job] = lock
        say(job, "acquired", 0)

    def keep_renewing(self) -> None:
        while True:
            due, jobs = time.monotonic() + self.ttl_s / 3, list(self.held)
            for first in range(0, len(jobs), 1000):
                while not self.renew(jobs[first : first + 1000]):
                    self.client = next(self.clients)
                    time.sleep(0.05)
            time.sleep(max(due - time.monotonic(), 0))

    def renew(self, jobs: list[str]) -> bool:
        pipeline = self.client.pipeline(transaction=False)
        for job in jobs:
            lock = self.held[job]
            lock.lua_reacquire([job], [lock.local.token, self.ttl_s * 1000], pipeline)
        with suppress(redis.RedisError):
            for job, is_held in zip(jobs, pipeline.execute(), strict=True):
                if not is_held:
                    del self.held[job]
                    say(job, "lost", True)
            return True
        return False


def run(action: Callable[[str, int], None], job: str, number: int) -> None:
    try:
        action(job, number)
    except Exception as error:
        say(job, "ended", repr(error))


def main() -> None:
    kind, ttl_s, *addresses = sys.argv[1:]
    driver = (ZooKeeper if kind == "zookeeper" else Redis)(addresses, int(ttl_s))
    with ThreadPoolExecutor(32) as pool:
        for command in map(json.loads, sys.stdin):
            action = getattr(driver, command["do"])
            pool.submit(run, action, command["id"], command.get("number", 0))


main()
