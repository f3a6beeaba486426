"""Three members that serve Redis' protocol, and a real Redis to compare with."""

from __future__ import annotations

import shlex
import socket
from contextlib import ExitStack
from pathlib import Path

import install
from testbed import Cluster, Program, port_of, reserve_port, until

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


def ask(address: str, line: str) -> str:
    """Returns a server's reply to one short command."""
    with socket.create_connection(("127.0.0.1", port_of(address))) as server:
        server.sendall(f"{line}\r\n".encode())
        return server.recv(65536).decode().strip()
