"""Sentinel clients whose master dies, and stays dead.

Each program gets the members' addresses, prints `ready`, and goes on once the file `killed` exists.
"""

from __future__ import annotations

import os

import install
from servers import Members
from testbed import expect, succeeds

# Jedis; and Lettuce, ioredis and redis-py, each in two ways.
CLIENTS = 7


def fail_over(members: Members, commands: dict[str, list[str]], *arguments: str) -> None:
    addresses = ",".join(members.addresses())
    programs = [
        members.run(name, *words, addresses, *arguments) for name, words in commands.items()
    ]
    for program in programs:
        program.until("ready")
    members.control("kill", str(members.leader()))
    members.leader()
    (members.place / "killed").touch()
    for program in programs:
        succeeds(program)


def sentinels(members: Members, user: str = "default", password: str = "unused") -> None:
    """Each client writes before and after the failover."""
    commands = {
        "java": install.java("Sentinels.java"),
        "node": install.node("sentinels.mjs"),
        "python": install.python("sentinels.py"),
    }
    fail_over(members, commands, user, password)
    expect(len(members.ask("kv", "list", "redis/0/after:")), CLIENTS)


def roles(members: Members) -> None:
    """The same with roles. The clients log in at the master, but not at the Sentinels."""
    members.enforce_roles()
    members.ask("role", "put", "app", "--read", "redis/*", "--write", "redis/*")
    members.ask("user", "add", "app", "--role", "app", "--password-file", "-", given="secret")
    sentinels(members, "app", "secret")


def readers(members: Members) -> None:
    """Redisson keeps the read locks of all its threads."""
    fail_over(members, {"readers": install.java("Readers.java")}, os.environ.get("READERS", "800"))
