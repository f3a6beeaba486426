"""Real etcd, to compare with."""

from .checks import until
from .members import Members


class EtcdMembers(Members):
    """The `etcd` on PATH with its default settings, for the benchmark."""

    def command(self, member: int) -> list[str]:
        founders = ",".join(f"n{one}=http://{self.peers[one]}" for one in self.all)
        client, peer = f"http://127.0.0.1:{self.ports[member]}", f"http://{self.peers[member]}"
        flags = (
            f"--name=n{member} --initial-cluster={founders} --log-level=error "
            f"--listen-client-urls={client} --advertise-client-urls={client} "
            f"--listen-peer-urls={peer} --initial-advertise-peer-urls={peer}"
        )
        return ["etcd", *flags.split(), f"--data-dir={self.data(member)}"]

    def until_caught_up(self, member: int) -> None:
        """etcd's readiness includes a fresh read."""
        until("the member is back", lambda: self.request(member, "GET", "/readyz")[0] == 200)
