"""Real ZooKeeper, to compare with."""

import socket
from contextlib import ExitStack
from pathlib import Path

from .ports import reserve_port
from .servers import Servers

# As its own start script sets.
HEAP = "-Xmx1000m"
QUIET = "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"
TIMEOUTS = "tickTime=2000 initLimit=10 syncLimit=5"
# All clients come from one address here, and nobody opens the administrator's pages.
SETTINGS = (
    "maxSessionTimeout=40000 clientPortAddress=127.0.0.1 maxClientCnxns=0 "
    "clientPortListenBacklog=1024 admin.enableServer=false"
)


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
