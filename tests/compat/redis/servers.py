"""Three members that serve Redis' protocol, a proxy, and a real Redis to compare with."""

from __future__ import annotations

import itertools
import shlex
import socket
from contextlib import ExitStack, suppress
from pathlib import Path
from threading import Thread

import install
from testbed import Cluster, Program, reserve_port, until

# With the defaults, a busy machine causes elections that no test has asked for.
SETTINGS = "election_timeout_ms_min = 1500\nelection_timeout_ms_max = 2000\n"


class Members(Cluster):
    def __init__(self, binaries: Path, place: Path) -> None:
        super().__init__(binaries, place / "cluster", "--configuration", str(place))
        self.place = place
        for file in (install.ROOT / "cluster/local").glob("*.toml"):
            (place / file.name).write_text(SETTINGS + file.read_text("utf-8"), "utf-8")

    def addresses(self) -> list[str]:
        return [node["redis_address"] for node in self.nodes()]

    def run(self, name: str, *command: str) -> Program:
        return Program(shlex.join(command), [], self.place, self, f"{name}.log")

    def run_redis(self, name: str, *options: str) -> tuple[Program, str]:
        """Starts a real Redis, and returns it with its address."""
        with ExitStack() as held:
            port = reserve_port(held)
            words = ["--bind", "127.0.0.1", "--port", str(port), "--dbfilename", f"{name}.rdb"]
            server = self.run(name, install.redis_server(), *words, "--save", "", *options)
            until(f"{name} is ready", lambda: "Ready to accept" in "".join(server.said()))
        return server, f"127.0.0.1:{port}"


class Proxy:
    """Gives each connection to the next server that accepts it."""

    def __init__(self, servers: list[str]) -> None:
        self.servers = servers
        self.turns = itertools.cycle(servers)
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self.listener.getsockname()[1]}"
        self.open = [self.listener]
        Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        with suppress(OSError):
            while True:
                self.forward(self.listener.accept()[0])

    def forward(self, client: socket.socket) -> None:
        for address in itertools.islice(self.turns, len(self.servers)):
            with suppress(OSError):
                server = connect(address)
                self.open += [client, server]
                for ends in ((client, server), (server, client)):
                    Thread(target=copy, args=ends, daemon=True).start()
                return
        client.close()

    def cut(self) -> None:
        for end in self.open:
            with suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)


def connect(address: str) -> socket.socket:
    host, port = address.rsplit(":", 1)
    return socket.create_connection((host, int(port)))


def copy(source: socket.socket, sink: socket.socket) -> None:
    with suppress(OSError):
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while data := source.recv(65536):
            sink.sendall(data)
    with suppress(OSError):
        sink.shutdown(socket.SHUT_RDWR)


def ask(address: str, line: str) -> str:
    """Returns a server's reply to one short command."""
    with connect(address) as server:
        server.sendall(f"{line}\r\n".encode())
        return server.recv(65536).decode().strip()
