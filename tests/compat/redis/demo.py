"""Runs one program through one failover: on Redis with a replica, and on Ringfence."""

from __future__ import annotations

from typing import Callable

import install
from servers import Members, ask
from testbed import expect, port_of, succeeds, until
from testbed.proxy import Proxy


def owners(members: Members, first: str, fail_over: Callable[[], str]) -> int:
    """Lets one program ask before the failover, and one after it. Counts the owners."""

    def take(name: str, address: str) -> bool:
        program = members.run(name, *install.python("take.py"), address)
        succeeds(program)
        print(f"  {name} {program.said()[-1]}")
        return program.said()[-1].startswith("owns")

    count = take("Alice", first) + take("Bob", fail_over())
    print(f"  Owners: {count}\n")
    return count


def on_redis(members: Members) -> int:
    print("Redis, with a replica and a sync for every write")
    durable = ["--appendonly", "yes", "--appendfsync", "always", "--repl-diskless-sync-delay", "0"]
    server, primary = members.run_redis("primary", *durable)
    link = Proxy([port_of(primary)])
    _, replica = members.run_redis("replica", "--replicaof", *link.addresses[0].split(":"))
    until("the replica follows", lambda: "link_status:up" in ask(replica, "INFO replication"))
    link.close()
    print("  The replica falls behind.")

    def fail_over() -> str:
        server.stop()
        expect(ask(replica, "REPLICAOF NO ONE"), "+OK")
        print("  The primary dies, and the replica takes over.")
        return replica

    return owners(members, primary, fail_over)


def on_ringfence(members: Members) -> int:
    print("Ringfence, with three members")
    leader, addresses = members.leader(), members.addresses()
    follower = leader % 3 + 1
    members.control("kill", str(follower))
    print("  A follower falls behind.")

    def fail_over() -> str:
        members.control("kill", str(leader))
        members.control("restart", str(follower))
        print("  The leader dies, and that follower serves the next client.")
        return addresses[follower - 1]

    return owners(members, addresses[leader - 1], fail_over)


def demo(members: Members) -> None:
    expect((on_redis(members), on_ringfence(members)), (2, 1))
