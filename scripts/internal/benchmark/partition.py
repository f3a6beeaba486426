"""Cuts one member of a peer's cluster off from the others, while clients still reach it."""

from __future__ import annotations

import ctypes
from collections.abc import Iterator
from contextlib import contextmanager

from testbed import Failed, output, port_of
from testbed.servers import Servers
from testbed.zookeeper import ZooKeeperMembers

from .systems.setting import Setting

CLONE_NEWNET = 0x40000000
# All members share one address. The firewall tells them apart by the group that each runs in.
FIRST_GROUP = 60000


class OwnNetwork(Setting):
    """Moves this process into a new network namespace, which ends with it and its children."""

    def __init__(self, members: int) -> None:
        super().__init__("A network of its own")
        if ctypes.CDLL(None).unshare(CLONE_NEWNET):
            raise Failed("A partition needs root, ip and iptables.")
        output("ip", "link", "set", "lo", "up")
        for group in range(FIRST_GROUP, FIRST_GROUP + members):
            dials = f"-p tcp --syn -m owner --gid-owner {group}"
            self.iptables(f"--append OUTPUT {dials} -j CONNMARK --set-mark {group}")

    def launcher(self, member: int = 0) -> list[str]:
        return ["setpriv", f"--regid={FIRST_GROUP + member}", "--clear-groups"]

    @contextmanager
    def cut_off(self, servers: Servers, member: int) -> Iterator[None]:
        """Silently drops both directions of the connections from and to the member."""
        ports = [port_of(servers.peers[member])]
        if isinstance(servers, ZooKeeperMembers):
            ports.append(servers.elections[member])
        to_it = f"-p tcp -m multiport --ports {','.join(map(str, ports))}"
        # etcd's HTTP gateway dials the member's own client port.
        not_to_itself = f"-p tcp -m multiport ! --ports {servers.ports[member]}"
        from_it = f"{not_to_itself} -m connmark --mark {FIRST_GROUP + member}"
        try:
            for packets in (to_it, from_it):
                self.iptables(f"--append INPUT {packets} -j DROP")
            yield
        finally:
            self.iptables("--flush INPUT")

    def iptables(self, words: str) -> None:
        output("iptables", "--wait", *words.split())
