"""Ringfence, called through etcd's client, in any setting."""

from __future__ import annotations

import subprocess
from pathlib import Path

from testbed.members import Members

from .etcd import LACKING, client_command, leads
from .ringfence import plain_members, version_of
from .setting import MACHINE, Setting
from .system import SystemInSetting, trusting


class RingfenceAsEtcd(SystemInSetting):
    name = "ringfence"

    def __init__(
        self, programs: Path, versus: Path, setting: Setting = MACHINE, certs: Path | None = None
    ) -> None:
        super().__init__(setting)
        self.programs, self.versus, self.certs = programs, versus, certs

    def configured(self, nodes: int) -> Members:
        members = plain_members(self.programs, self.home, nodes, self.cleanups)
        if self.tight:
            members.flags += [
                "--heartbeat-ms=20",
                "--election-timeout-ms-min=100",
                "--election-timeout-ms-max=200",
            ]
        if self.certs:
            members.tls = trusting(self.certs)
            members.flags += [f"--peer-tls-ca={self.certs}/ca.pem"]
            for member, flags in enumerate(members.own_flags):
                own = self.certs / f"node{member + 1}"
                for port in ("client", "peer"):
                    flags += [f"--{port}-tls-cert={own}.pem", f"--{port}-tls-key={own}.key"]
        return members

    def serves(self, member: int) -> bool:
        return self.servers.request(member, "GET", "/health", timeout_s=2)[0] == 200

    def leaders(self) -> list[int]:
        return [member for member, port in enumerate(self.servers.ports) if leads(port)]

    def knows(self, workload: str) -> bool:
        return workload not in LACKING

    def command(self, workload: str) -> list[str | Path]:
        return client_command(self.versus, workload, self.endpoints, self.certs)

    def own_command(self, workload: str) -> list[str | Path]:
        """Logs in, and returns the command that runs a workload through Ringfence's own client."""
        assert self.certs
        token = self.home / "token"
        cli: list[str | Path] = [self.programs / "ringfence", "--endpoints", self.endpoints]
        cli += ["--cacert", self.certs / "ca.pem", "--json"]
        login = [*cli, "login", "bench", "--password-file", "-", "--out", token]
        subprocess.run(login, input=b"bench", stdout=subprocess.DEVNULL, check=True)
        return [*cli, "--credentials", token, "bench", workload]

    def version(self) -> str:
        return version_of(self.programs)
