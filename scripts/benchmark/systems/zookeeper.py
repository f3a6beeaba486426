"""ZooKeeper with its sample's settings, which sync every write. From Maven Central."""

from __future__ import annotations

import os
import re
import socket
import subprocess
from contextlib import ExitStack
from pathlib import Path

from testbed import reserve_port
from testbed.servers import Servers

from .jars import class_path
from .setting import MACHINE, Setting
from .system import SystemInSetting

# As its own start script sets.
HEAP = "-Xmx1000m"
QUIET = "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"
TIMEOUTS = "tickTime=2000 initLimit=10 syncLimit=5"
# Followers wait 0.8 s for a silent leader, instead of 10 s. They notice a dead one at once.
TIGHT_TIMEOUTS = "tickTime=200 initLimit=50 syncLimit=4"
# All clients come from one address here, and nobody opens the administrator's pages.
SETTINGS = (
    "maxSessionTimeout=40000 clientPortAddress=127.0.0.1 maxClientCnxns=0 "
    "clientPortListenBacklog=1024 admin.enableServer=false"
)
# Its client renews sessions by itself, each on a connection of its own.
LACKING = {"renew", "hold"}


class ZooKeeperMembers(Servers):
    """Their `flags` are lines of the configuration file."""

    def __init__(self, directory: Path, count: int, cleanups: ExitStack, jars: str) -> None:
        super().__init__("java", directory, count, cleanups)
        self.jars = jars
        self.elections = [reserve_port(cleanups) for _ in self.all]

    def command(self, member: int) -> list[str]:
        """Also writes the files that the command reads."""
        data = self.data(member)
        data.mkdir(exist_ok=True)
        (data / "myid").write_text(f"{member + 1}\n")
        lines = [*self.flags, f"dataDir={data}", f"clientPort={self.ports[member]}"]
        if len(self.all) > 1:
            for one in self.all:
                # A member listens on the port of its own line.
                address = (self.peers if one == member else self.peer_addresses)[one]
                lines.append(f"server.{one + 1}={address}:{self.elections[one]}")
        file = data.with_suffix(".cfg")
        file.write_text("\n".join(lines))
        main = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
        return [self.program, HEAP, QUIET, "-cp", self.jars, main, str(file)]

    def serves(self, member: int) -> bool:
        return "Mode: " in asked(self.ports[member])


class ZooKeeper(SystemInSetting):
    name = "zookeeper"

    def __init__(
        self,
        _programs: Path | None,
        versus: Path,
        jars: str | None = None,
        setting: Setting = MACHINE,
    ) -> None:
        super().__init__(setting)
        self.jars = jars or os.environ.get("ZOOKEEPER_JAR") or class_path()
        self.versus = versus

    def configured(self, nodes: int) -> ZooKeeperMembers:
        members = ZooKeeperMembers(self.home, nodes, self.cleanups, self.jars)
        members.flags = f"{TIGHT_TIMEOUTS if self.tight else TIMEOUTS} {SETTINGS}".split()
        return members

    def leaders(self) -> list[int]:
        return [one for one, port in enumerate(self.servers.ports) if "Mode: leader" in asked(port)]

    def knows(self, workload: str) -> bool:
        return workload not in LACKING

    def command(self, workload: str) -> list[str | Path]:
        return client_command(self.versus, workload, self.endpoints)

    def version(self) -> str:
        said = subprocess.run(
            ["java", "-cp", self.jars, "org.apache.zookeeper.version.VersionInfoMain"],
            capture_output=True,
            text=True,
        )
        return next(iter(re.findall(r"version (\d+(?:\.\d+)+)", said.stdout)), "of unknown version")


def client_command(versus: Path, workload: str, endpoints: str) -> list[str | Path]:
    """Runs a workload through ZooKeeper's client in Rust."""
    return [versus / "ringfence-versus", "zookeeper", workload, "--endpoints", endpoints]


def asked(port: int) -> str:
    """A node's own account; nothing while it doesn't answer."""
    try:
        with socket.create_connection(("127.0.0.1", port), timeout=1) as connection:
            connection.settimeout(1)
            connection.sendall(b"srvr")
            said = b""
            while part := connection.recv(4096):
                said += part
            return said.decode()
    except OSError:
        return ""
