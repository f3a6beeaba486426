"""Ringfence on its ZooKeeper ports, with default settings. Needs only `ringfenced`."""

from pathlib import Path

from testbed import free_ports

from .common import Processes, until
from .zookeeper import asked


class RingfenceAsZooKeeper:
    name = "ringfence"

    def __init__(self, programs: Path) -> None:
        self.server = programs / "ringfenced"
        self.processes = Processes("ringfence-as-zookeeper")

    def start(self, nodes: int) -> None:
        self.processes.clear()
        ports = free_ports(3 * nodes)
        addresses = [f"127.0.0.1:{port}" for port in ports]
        hosts, clients, peers = addresses[0::3], addresses[1::3], addresses[2::3]
        own = [f'client_address = "{a}"\npeer_address = "{b}"\n' for a, b in zip(clients, peers)]
        members = "".join(f"[[members]]\nid = {i + 1}\n{own[i]}" for i in range(nodes))
        for i in range(nodes):
            data = self.processes.home / f"n{i}"
            settings = data.with_suffix(".toml")
            settings.write_text(
                f'cluster = "bench"\nnode_id = {i + 1}\ndata_dir = "{data}"\n'
                f'client_listen = "{clients[i]}"\npeer_listen = "{peers[i]}"\n'
                f'zookeeper_listen = "{hosts[i]}"\n{own[i]}{members}'
            )
            self.processes.begin(f"n{i}", [self.server, "--config", settings])
        self.pids = self.processes.pids()
        self.endpoints = ",".join(hosts)
        until("Ringfence", lambda: all("Mode: " in asked(port) for port in ports[0::3]))

    def stop(self) -> None:
        self.processes.end()
