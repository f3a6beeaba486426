"""Measures locks under load. The figures depend on the machine, so no test checks them."""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from statistics import median

import install
from servers import Members, ask
from testbed import expect, succeeds

SECONDS = 10
RELEASE = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end"


class Client:
    """Sends commands whose replies have one line."""

    async def connect(self, address: str) -> Client:
        host, port = address.rsplit(":", 1)
        self.reader, self.writer = await asyncio.open_connection(host, int(port))
        return self

    async def ask(self, line: str) -> bytes:
        self.writer.write(f"{line}\r\n".encode())
        return (await self.reader.readline()).strip()


async def poll(addresses: list[str]) -> int:
    """Lets 1000 clients ask for a held lock every 10 ms, and counts their requests."""
    clients = [await Client().connect(addresses[nth % len(addresses)]) for nth in range(1000)]
    end = time.monotonic() + SECONDS

    async def one(client: Client) -> int:
        requests = 0
        while time.monotonic() < end:
            expect(await client.ask("SET held mine NX PX 10000"), b"$-1")
            requests += 1
            await asyncio.sleep(0.01)
        client.writer.close()
        return requests

    return sum(await asyncio.gather(*map(one, clients)))


async def contend(addresses: list[str]) -> Counter[str]:
    """Lets 63 clients poll one lock every millisecond, and counts each member's grants."""
    grants, end = Counter[str](), time.monotonic() + SECONDS

    async def one(nth: int) -> None:
        address = addresses[nth % len(addresses)]
        client = await Client().connect(address)
        while time.monotonic() < end:
            if await client.ask(f"SET hot {nth} NX PX 60000") == b"+OK":
                grants[address] += 1
                expect(await client.ask(f'EVAL "{RELEASE}" 1 hot {nth}'), b":1")
            await asyncio.sleep(0.001)
        client.writer.close()

    await asyncio.gather(*map(one, range(63)))
    return grants


def entries(members: Members) -> int:
    statuses = members.ask("cluster", "status")[0]["members"]
    return max(int(status["last_log_index"]) for status in statuses)


def contention(members: Members) -> None:
    addresses = members.addresses()
    # While a session or a TTL exists, the leader adds an entry each second to move the clock.
    members.ask("kv", "put", "redis/0/held", "owner")
    expect(ask(addresses[0], "EXISTS held"), ":1")
    before = entries(members)
    requests = asyncio.run(poll(addresses))
    print(f"1000 pollers: {requests} requests, {entries(members) - before} log entries")
    before, grants = entries(members), asyncio.run(contend(addresses))
    total, leader = sum(grants.values()), addresses[members.leader() - 1]
    print(f"One hot lock: {total} grants, {(entries(members) - before) / total:.1f} entries each")
    for address in addresses:
        print(f"  {'leader' if address == leader else 'follower':8} {grants[address] / total:4.0%}")


def rate(members: Members) -> None:
    _, redis = members.run_redis("redis", "--appendonly", "yes", "--appendfsync", "always")
    leader = members.addresses()[members.leader() - 1]
    targets = {"Redis": [redis], "the leader": [leader], "all members": members.addresses()}
    rates: dict[str, list[float]] = {name: [] for name in targets}
    for _ in range(3):
        for name, addresses in targets.items():
            load = members.run("load", *install.python("load.py"), str(SECONDS), *addresses)
            succeeds(load)
            rates[name].append(float(load.until("rate")))
    print("Locks and releases per second, of 64 clients on separate names; median of 3 runs")
    for name, runs in rates.items():
        print(f"  {name:12} {median(runs):7.0f}  {median(runs) / median(rates['Redis']):.2f}")
