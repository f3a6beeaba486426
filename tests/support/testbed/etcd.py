"""Real etcd, to compare with."""

from contextlib import ExitStack
from pathlib import Path

from .servers import Servers


class EtcdMembers(Servers):
    """etcd with its default settings. With `tls` set, `flags` must name its certificates."""

    def __init__(
        self, directory: Path, count: int, cleanups: ExitStack, program: str = "etcd"
    ) -> None:
        super().__init__(program, directory, count, cleanups)

    def command(self, member: int) -> list[str]:
        scheme = "https" if self.tls else "http"
        dialed = [f"{scheme}://{address}" for address in self.peer_addresses]
        founders = ",".join(f"n{one}={dialed[one]}" for one in self.all)
        client = f"{scheme}://127.0.0.1:{self.ports[member]}"
        flags = (
            f"--name=n{member} --initial-cluster={founders} --log-level=error "
            f"--listen-client-urls={client} --advertise-client-urls={client} "
            f"--listen-peer-urls={scheme}://{self.peers[member]} "
            f"--initial-advertise-peer-urls={dialed[member]}"
        )
        command = [self.program, *flags.split(), f"--data-dir={self.data(member)}"]
        return command + self.flags + self.own_flags[member]

    def serves(self, member: int) -> bool:
        """etcd's health includes a fresh read. Older releases have no `/readyz`."""
        return self.request(member, "GET", "/health", timeout_s=2)[0] == 200
