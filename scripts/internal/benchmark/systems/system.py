"""A system under measurement, and the start of its members in a setting."""

from __future__ import annotations

import os
import shutil
import ssl
from abc import ABC, abstractmethod
from contextlib import ExitStack
from pathlib import Path

from testbed import free_ports, port_of, until
from testbed.servers import Servers

from .common import HOME
from .setting import Setting


class System(ABC):
    name: str
    pids: list[int]
    endpoints: str

    @property
    def home(self) -> Path:
        """The directory of its data and logs."""
        return HOME / self.name

    @abstractmethod
    def start(self, nodes: int) -> None:
        """Starts empty members, and waits until they serve."""

    @abstractmethod
    def stop(self) -> None:
        """Stops the members, if any run, and deletes their data."""

    @abstractmethod
    def command(self, workload: str) -> list[str | Path]:
        """Returns the command of a client that runs the workload."""

    @abstractmethod
    def version(self) -> str:
        """Returns the server's version number."""

    def knows(self, workload: str) -> bool:
        return True


class SystemInSetting(System):
    """A system whose links and syncs the benchmark can delay."""

    def __init__(self, setting: Setting) -> None:
        self.setting = setting
        self.cleanups = ExitStack()
        self.pids = []
        # Shortens the timeouts for elections, at its next start.
        self.tight = False

    @property
    def home(self) -> Path:
        """Differs from the directory that `ringfence-cluster` manages."""
        return HOME / f"{self.name}-members"

    @abstractmethod
    def configured(self, nodes: int) -> Servers:
        """Returns members that haven't started yet, and that end with `cleanups`."""

    def start(self, nodes: int) -> None:
        shutil.rmtree(self.home, ignore_errors=True)
        self.home.mkdir(parents=True)
        self.servers = servers = self.configured(nodes)
        self.endpoints = servers.endpoints
        # Unlike a test, a measurement uses the real disk, and the caller's settings.
        servers.disks = self.home.resolve()
        servers.environment = dict(os.environ)
        links = self.setting.links([port_of(peer) for peer in servers.peers], free_ports(nodes))
        dialed = self.cleanups.enter_context(links)
        servers.peer_addresses = [f"127.0.0.1:{port}" for port in dialed]
        self.launch(*servers.all)

    def launch(self, *members: int) -> None:
        """Starts members on the data that they have, and waits until they serve."""
        for member in members:
            self.servers.launcher = self.setting.launcher(member)
            self.servers.launch(member)
        self.pids = [process.pid for process in self.servers.processes.values()]
        until(f"{self.name} serves", lambda: all(map(self.serves, members)), pause_s=0.05)

    def serves(self, member: int) -> bool:
        return self.servers.serves(member)

    def stop(self) -> None:
        self.cleanups.close()
        self.pids = []
        shutil.rmtree(self.home, ignore_errors=True)


def trusting(certs: Path) -> ssl.SSLContext:
    """Returns a client's context for the directory of `ringfence-cluster certs`."""
    tls = ssl.create_default_context(cafile=certs / "ca.pem")
    # Test certificates lack extensions that Python 3.13 asks for.
    tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return tls
