"""The cluster of a storm: its bulk writes, its faults, and what its members report."""

import base64
import itertools
import json
import os
import signal
import socket
import threading
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

from testbed import PATIENCE_S, reserve_port, until
from testbed.etcd import EtcdMembers
from testbed.members import Members

# The most operations in a transaction's branch.
TXN_KEYS = 128
Json = dict[str, Any]


def encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def put(key: str) -> Json:
    return {"key": encoded(key), "value": "c3Rvcm0="}


def txn(keys: Iterable[str]) -> Json:
    return {"success": [{"request_put": put(key)} for key in keys]}


def chunks(items: Iterable[Any], size: int) -> Iterator[list[Any]]:
    rest = iter(items)
    while chunk := list(itertools.islice(rest, size)):
        yield chunk


class Gateway:
    """A connection to etcd's JSON API. `http.client` would take more time than the member."""

    def __init__(self, port: int, cleanups: ExitStack, timeout: float = PATIENCE_S) -> None:
        self.socket = cleanups.enter_context(socket.create_connection(("127.0.0.1", port), timeout))
        self.answers = cleanups.enter_context(self.socket.makefile("rb"))

    def send(self, path: str, request: Json) -> None:
        body = json.dumps(request)
        head = f"POST /v3/{path} HTTP/1.1\r\nHost: storm\r\nContent-Length: {len(body)}"
        self.socket.sendall(f"{head}\r\n\r\n{body}".encode())

    def receive(self) -> bytes:
        status, length = self.answers.readline(), None
        while line := self.answers.readline().strip():
            if line.lower().startswith(b"content-length:"):
                length = int(line.split(b":")[1])
        body = self.read_chunks() if status and length is None else self.answers.read(length or 0)
        if b" 200 " not in status:
            raise ConnectionError(f"the member answered {status + body!r}")
        return body

    def read_chunks(self) -> bytes:
        body = b""
        while size := int(self.answers.readline().strip() or b"0", 16):
            body += self.answers.read(size + 2)[:size]
        self.answers.readline()
        return body


SERVERS: dict[str, type[Members] | type[EtcdMembers]] = {"ringfence": Members, "etcd": EtcdMembers}


class Cluster:
    """Three members, which clients reach directly. It counts the terms that have had a leader."""

    def __init__(self, directory: Path, cleanups: ExitStack, servers: str) -> None:
        self.members = SERVERS[servers](directory, 3, cleanups)
        self.members.proxy.addresses = self.members.endpoints.split(",")
        self.cleanups = cleanups
        self.serving: set[int] = set()
        self.leaders: dict[int, int] = {}
        # The members' addresses for each protocol that has a port of its own.
        self.addresses: dict[str, list[str]] = {}
        self.create_timeout_s = 10.0

    def listen_for(self, protocol: str) -> None:
        addresses = [f"127.0.0.1:{reserve_port(self.cleanups)}" for _ in self.members.all]
        self.addresses[protocol] = addresses
        for member, address in enumerate(addresses):
            self.members.own_flags[member].append(f"--{protocol}-listen={address}")

    def start(self) -> None:
        self.members.start()
        self.serving = set(self.members.all)
        is_over = threading.Event()

        def observe() -> None:
            while not is_over.wait(0.25):
                self.find_leader()

        observer = threading.Thread(target=observe)
        observer.start()
        self.cleanups.callback(observer.join)
        self.cleanups.callback(is_over.set)

    def ask(self, member: int, path: str, request: Json, timeout: float) -> Json | None:
        with suppress(OSError), ExitStack() as cleanups:
            gateway = Gateway(self.members.ports[member], cleanups, timeout)
            gateway.send(path, request)
            return dict(json.loads(gateway.receive()))
        return None

    def call(self, path: str, request: Json, timeout_s: float = 10) -> Json:
        """Repeats a request through an election."""
        members = itertools.cycle(sorted(self.serving))
        return until(
            f"{path} has an answer", lambda: self.ask(next(members), path, request, timeout_s)
        )

    def find_leader(self) -> bool:
        """Returns whether the leader of the newest term still leads."""
        terms = []
        for member in sorted(self.serving):
            status = self.ask(member, "maintenance/status", {}, 1)
            if status and status.get("leader") == status["header"]["member_id"]:
                terms.append(int(status["raftTerm"]))
                self.leaders[terms[-1]] = member
        return bool(terms) and max(terms) == max(self.leaders)

    def leader(self) -> int:
        until("a member leads", self.find_leader)
        return self.leaders[max(self.leaders)]

    def load(self, path: str, requests: Iterable[Json], at_once: int) -> None:
        """Makes writes that are safe to repeat."""
        gateways: list[Gateway] = []
        with ExitStack() as cleanups:
            for chunk in chunks(requests, at_once):
                try:
                    if not gateways:
                        port = self.members.ports[self.leader()]
                        gateways = [Gateway(port, cleanups) for _ in range(at_once)]
                    for gateway, request in zip(gateways, chunk, strict=False):
                        gateway.send(path, request)
                    for gateway in gateways[: len(chunk)]:
                        gateway.receive()
                except OSError:
                    # A busy member may refuse a write. The storm judges elections by their terms.
                    gateways = []
                    cleanups.close()
                    for request in chunk:
                        self.call(path, request)

    def create(self, keys: list[str]) -> int:
        """Creates keys in one revision, exactly once, and returns the revision."""
        first = {"key": encoded(keys[0])}
        is_new = first | {"target": "CREATE", "create_revision": 0}
        self.call("kv/txn", txn(keys) | {"compare": [is_new]}, self.create_timeout_s)
        return int(self.call("kv/range", first)["kvs"][0]["create_revision"])

    def count(self, folder: str) -> int:
        span = {"key": encoded(f"{folder}/"), "range_end": encoded(f"{folder}0")}
        return int(self.call("kv/range", span | {"count_only": True}).get("count", 0))

    def release(self, name: str, token: int) -> None:
        """Releases a lock by force. A repeated request finds it released."""
        member, path = min(self.serving), f"/v1/locks/{name}?token={token}"
        until(f"{name} is released", lambda: self.members.request(member, "DELETE", path)[0] < 500)

    def cpu_seconds(self) -> float:
        """Returns the CPU time of the members that serve."""
        ticks = 0
        for member in self.serving:
            figures = Path(f"/proc/{self.members.processes[member].pid}/stat").read_text()
            ticks += sum(map(int, figures.rsplit(")", 1)[1].split()[11:13]))
        return ticks / os.sysconf("SC_CLK_TCK")

    def strike(self, member: int, how: signal.Signals) -> None:
        if how == signal.SIGSTOP:
            self.members.processes[member].send_signal(how)
        else:
            self.members.stop(member, how=how)

    def revive(self, member: int) -> None:
        if member in self.members.processes:
            self.members.processes[member].send_signal(signal.SIGCONT)
        else:
            self.members.start(member)
        self.members.until_caught_up(member)
        self.serving.add(member)
