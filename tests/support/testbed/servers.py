"""The processes of a cluster, be it Ringfence or a system to compare with."""

from __future__ import annotations

import http.client
import os
import shutil
import signal
import ssl
import subprocess
import tempfile
import time
from abc import ABC, abstractmethod
from contextlib import ExitStack
from pathlib import Path

from .checks import PATIENCE_S, until
from .ports import reserve_port
from .proxy import Proxy


class Servers(ABC):
    """Members count from 0. They log to `directory`, and end with `cleanups`.

    A changed attribute takes effect at a member's next start.
    """

    def __init__(self, program: str, directory: Path, count: int, cleanups: ExitStack) -> None:
        self.program = program
        self.directory = directory
        self.all = range(count)
        self.ports = [reserve_port(cleanups) for _ in self.all]
        self.endpoints = ",".join(f"127.0.0.1:{port}" for port in self.ports)
        self.proxy = Proxy(self.ports)
        # Members listen on `peers`, and dial each other's `peer_addresses`.
        self.peers = [f"127.0.0.1:{reserve_port(cleanups)}" for _ in self.all]
        self.peer_addresses = self.peers
        # The words before each member's command.
        self.launcher: list[str] = []
        self.flags: list[str] = []
        self.own_flags: list[list[str]] = [[] for _ in self.all]
        has_memory = Path("/dev/shm").is_dir() and shutil.disk_usage("/dev/shm").free > 1 << 30
        disks = tempfile.TemporaryDirectory(dir="/dev/shm" if has_memory else directory)
        self.disks = Path(cleanups.enter_context(disks))
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        # The developer's own settings and logins must reach no program.
        self.environment = {
            name: value
            for name, value in os.environ.items()
            if not name.startswith("RINGFENCE_") or name == "RINGFENCE_THREADS"
        }
        self.environment["XDG_CONFIG_HOME"] = str(directory)
        self.operator = {"RINGFENCE_ENDPOINTS": self.endpoints}
        self.tls: ssl.SSLContext | None = None
        self.headers: dict[str, str] = {}
        cleanups.callback(self.proxy.close)
        cleanups.callback(self.stop)

    def data(self, member: int) -> Path:
        return self.disks / f"data{member}"

    @abstractmethod
    def command(self, member: int) -> list[str]:
        """Returns the command that runs a member."""

    @abstractmethod
    def serves(self, member: int) -> bool:
        """Asks a member whether it is ready for clients."""

    def launch(self, *members: int) -> None:
        """Starts these members, or all, and doesn't wait for them."""
        for member in members or self.all:
            command = self.launcher + self.command(member)
            with (self.directory / f"member{member}.log").open("ab") as log:
                self.processes[member] = subprocess.Popen(
                    command, env=self.environment, stdin=subprocess.PIPE, stdout=log, stderr=log
                )

    def start(self, *members: int) -> None:
        """Starts these members, or all, and waits until every running member serves."""
        self.launch(*members)
        until("the members serve", lambda: all(map(self.serves, self.processes)))

    def until_caught_up(self, member: int) -> None:
        until("the member is back", lambda: self.serves(member))

    def stop(self, *members: int, how: int = signal.SIGKILL) -> None:
        for member in members or list(self.processes):
            with self.processes.pop(member) as process:
                process.send_signal(how)
                process.wait()

    def hang(self, member: int, seconds: float) -> None:
        self.processes[member].send_signal(signal.SIGSTOP)
        time.sleep(seconds)
        self.processes[member].send_signal(signal.SIGCONT)

    def request(
        self, member: int, method: str, path: str, timeout_s: float = PATIENCE_S
    ) -> tuple[int, bytes]:
        address = f"127.0.0.1:{self.ports[member]}"
        connection = http.client.HTTPConnection(address, timeout=timeout_s)
        if self.tls:
            connection = http.client.HTTPSConnection(address, timeout=timeout_s, context=self.tls)
        try:
            connection.request(method, path, headers={"Accept": "application/json", **self.headers})
            answer = connection.getresponse()
            return answer.status, answer.read()
        except OSError as error:
            return 503, str(error).encode()
        finally:
            connection.close()
