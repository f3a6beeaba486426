"""ZooKeeper with its sample's settings, which sync every write. From Maven Central."""

from __future__ import annotations

import os
import re
import socket
import subprocess
from pathlib import Path

from testbed import free_ports

from .common import Processes, until
from .jars import class_path
from .setting import MACHINE, Setting

# As its own start script sets.
HEAP = "-Xmx1000m"
QUIET = "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"


class ZooKeeper:
    name = "zookeeper"
    # Its client renews sessions by itself, each on a connection of its own.
    workloads = {"put", "get", "stale-get", "mixed", "lock", "handoff", "semaphore", "elect", "watch"}

    def __init__(self, _programs: Path | None, versus: Path | None, jars: str | None = None, setting: Setting = MACHINE) -> None:
        self.jars = jars or os.environ.get("ZOOKEEPER_JAR") or class_path()
        self.versus, self.setting = versus, setting
        self.processes = Processes("zookeeper")
        self.home = self.processes.home

    def start(self, nodes: int, tight: bool = False) -> None:
        """`tight`: followers wait for four fifths of a second, instead of ten, for a leader that is silent; one that is dead they notice at once."""
        self.processes.clear()
        ports = free_ports(4 * nodes)
        self.ports, peers, elections = ports[0::4], ports[1::4], ports[2::4]
        dialed = self.processes.helpers.enter_context(self.setting.links(peers, ports[3::4]))
        for i, port in enumerate(self.ports):
            # A node listens on the port of its own line.
            everybody = "".join(f"server.{j + 1}=127.0.0.1:{(peers if j == i else dialed)[j]}:{elections[j]}\n" for j in range(nodes))
            data = (self.home / f"n{i}").resolve()
            data.mkdir()
            (data / "myid").write_text(f"{i + 1}\n")
            settings = "tickTime=200\ninitLimit=50\nsyncLimit=4\n" if tight else "tickTime=2000\ninitLimit=10\nsyncLimit=5\n"
            settings += f"maxSessionTimeout=40000\ndataDir={data}\nclientPort={port}\nclientPortAddress=127.0.0.1\n"
            # All clients come from one address here, and nobody looks at the pages of its administrator.
            settings += f"maxClientCnxns=0\nclientPortListenBacklog=1024\nadmin.enableServer=false\n{everybody if nodes > 1 else ''}"
            (self.home / f"n{i}.cfg").write_text(settings)
            main = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
            self.processes.begin(f"n{i}", [*self.setting.launcher(), "java", HEAP, QUIET, "-cp", self.jars, main, str(self.home / f"n{i}.cfg")])
        self.pids = self.processes.pids()
        self.endpoints = ",".join(f"127.0.0.1:{port}" for port in self.ports)
        until("ZooKeeper", lambda: all("Mode: " in asked(port) for port in self.ports))

    def leader(self):
        """The node that leads, if one says so."""
        return next((f"n{i}" for i, port in enumerate(self.ports) if "Mode: leader" in asked(port)), None)

    def serves(self, node):
        return "Mode: " in asked(self.ports[int(node[1:])])

    def stop(self) -> None:
        self.processes.end()

    def command(self, workload):
        return [self.versus / "ringfence-versus", "zookeeper", workload, "--endpoints", self.endpoints]

    def version(self):
        said = subprocess.run(["java", "-cp", self.jars, "org.apache.zookeeper.version.VersionInfoMain"], capture_output=True, text=True)
        return next(iter(re.findall(r"version (\d+(?:\.\d+)+)", said.stdout)), "of unknown version")


def asked(port):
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
