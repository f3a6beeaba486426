"""Ringfence, called through etcd's client, in any setting."""

from __future__ import annotations

import subprocess
from pathlib import Path

from testbed import free_ports

from .common import Processes, until
from .etcd import Etcd, client_command, healthy
from .ringfence import Ringfence
from .setting import MACHINE, Setting


class RingfenceAsEtcd:
    name = "ringfence"
    workloads = Etcd.workloads

    def __init__(
        self, programs: Path, versus: Path, setting: Setting = MACHINE, certs: Path | None = None
    ) -> None:
        self.programs, self.versus, self.setting, self.certs = programs, versus, setting, certs
        self.processes = Processes("ringfence-as-etcd")

    def start(self, nodes: int) -> None:
        self.processes.clear()
        ports = free_ports(3 * nodes)
        clients, peers = ports[0::3], ports[1::3]
        dialed = self.processes.helpers.enter_context(self.setting.links(peers, ports[2::3]))
        members = [f"{i + 1}=127.0.0.1:{clients[i]}/127.0.0.1:{dialed[i]}" for i in range(nodes)]
        for i in range(nodes):
            flags = {
                "cluster": "bench",
                "node-id": i + 1,
                "data-dir": self.processes.home / f"n{i}",
                "members": ",".join(members),
                "client-listen": f"127.0.0.1:{clients[i]}",
                "peer-listen": f"127.0.0.1:{peers[i]}",
            }
            if self.certs:
                flags["peer-tls-ca"] = self.certs / "ca.pem"
                for port in ("client", "peer"):
                    flags[f"{port}-tls-cert"] = self.certs / f"node{i + 1}.pem"
                    flags[f"{port}-tls-key"] = self.certs / f"node{i + 1}.key"
            server = [*self.setting.launcher(), self.programs / "ringfenced"]
            self.processes.begin(f"n{i}", server + [f"--{key}={flags[key]}" for key in flags])
        self.pids = self.processes.pids()
        self.endpoints = ",".join(f"127.0.0.1:{port}" for port in clients)
        until("Ringfence", lambda: all(healthy(port, self.certs) for port in clients))

    def stop(self) -> None:
        self.processes.end()

    def command(self, workload: str) -> list[str | Path]:
        return list(client_command(self.versus, workload, self.endpoints, self.certs))

    def own_command(self, workload: str) -> list[str | Path]:
        """Logs in, and returns the command that runs a workload through Ringfence's own client."""
        assert self.certs
        token = self.processes.home / "token"
        cli: list[str | Path] = [self.programs / "ringfence", "--endpoints", self.endpoints]
        cli += ["--cacert", self.certs / "ca.pem", "--json"]
        login = [*cli, "login", "bench", "--password-file", "-", "--out", token]
        subprocess.run(login, input=b"bench", stdout=subprocess.DEVNULL, check=True)
        return [*cli, "--credentials", token, "bench", workload]

    def version(self) -> str:
        return str(Ringfence(self.programs, None).version())
