"""The systems behind the interfaces: their addresses, and the keys that clients find."""

from __future__ import annotations

import json
import shutil
import socket
import subprocess
import urllib.request
from base64 import b64encode
from contextlib import ExitStack
from pathlib import Path

from testbed import expect, is_listening, output, port_of, reserve_port, until
from testbed.members import Members

from ..systems.as_etcd import RingfenceAsEtcd
from ..systems.etcd import Etcd
from ..systems.system import System

VALUE = b"0" * 256
# etcd takes at most 128 operations in a transaction.
BATCH = 100


class RingfenceAsRedis(RingfenceAsEtcd):
    def configured(self, nodes: int) -> Members:
        members = super().configured(nodes)
        self.addresses = [f"127.0.0.1:{reserve_port(self.cleanups)}" for _ in members.all]
        for flags, address in zip(members.own_flags, self.addresses):
            flags.append(f"--redis-listen={address}")
        return members


class Redis(System):
    """One server that syncs every write before it answers."""

    name = "redis"

    def __init__(self, program: str) -> None:
        self.program = program
        self.cleanups = ExitStack()

    def start(self, nodes: int) -> None:
        self.stop()
        self.home.mkdir(parents=True)
        port = reserve_port(self.cleanups)
        flags = f"--bind 127.0.0.1 --port {port} --appendonly yes --appendfsync always"
        command = [self.program, *flags.split(), "--save", "", "--logfile", "redis.log"]
        process = self.cleanups.enter_context(subprocess.Popen(command, cwd=self.home))
        self.cleanups.callback(process.kill)
        self.pids = [process.pid]
        self.endpoints = f"127.0.0.1:{port}"
        until("Redis listens", lambda: is_listening(port))

    def stop(self) -> None:
        self.cleanups.close()
        shutil.rmtree(self.home, ignore_errors=True)

    def command(self, workload: str) -> list[str | Path]:
        raise NotImplementedError("only the drivers call Redis")

    def version(self) -> str:
        return output(self.program, "--version").split("v=")[1].split()[0]


def endpoints_of(system: System) -> list[str]:
    """Puts the leader first, for the clients that take only one address."""
    addresses = system.endpoints.split(",")
    if isinstance(system, RingfenceAsRedis):
        addresses = system.addresses
    if not isinstance(system, (RingfenceAsEtcd, Etcd)):
        return addresses
    leader = until(f"{system.name} has a leader", system.leaders)[0]
    return addresses[leader:] + addresses[:leader]


def fill(system: System, keys: int) -> None:
    """Writes the keys that the drivers' puts overwrite."""
    address = endpoints_of(system)[0]
    write = set_all if isinstance(system, (Redis, RingfenceAsRedis)) else put_all
    for first in range(0, keys, BATCH):
        write(address, [b"keys/%08d" % number for number in range(first, first + BATCH)])


def put_all(address: str, keys: list[bytes]) -> None:
    value = b64encode(VALUE).decode()
    puts = [{"request_put": {"key": b64encode(key).decode(), "value": value}} for key in keys]
    body = json.dumps({"success": puts}).encode()
    urllib.request.urlopen(f"http://{address}/v3/kv/txn", body, timeout=60).close()


def set_all(address: str, keys: list[bytes]) -> None:
    words = [b"MSET", *(word for key in keys for word in (key, VALUE))]
    strings = (b"$%d\r\n%s\r\n" % (len(word), word) for word in words)
    with socket.create_connection(("127.0.0.1", port_of(address)), timeout=60) as server:
        server.sendall(b"*%d\r\n" % len(words) + b"".join(strings))
        expect(server.recv(1024), b"+OK\r\n")
