"""etcd: default settings, but for the ports and the room it has."""

from __future__ import annotations

import json
import subprocess
import time
import urllib.request
from pathlib import Path

from testbed.etcd import EtcdMembers

from .setting import MACHINE, Setting
from .system import SystemInSetting, trusting

LACKING = {"semaphore"}


class Etcd(SystemInSetting):
    name = "etcd"

    def __init__(
        self,
        _programs: Path | None,
        versus: Path,
        setting: Setting = MACHINE,
        certs: Path | None = None,
    ) -> None:
        """`certs`: the directory of `ringfence-cluster certs`, for TLS on all ports."""
        super().__init__(setting)
        self.versus = versus
        self.certs = certs

    def configured(self, nodes: int) -> EtcdMembers:
        members = EtcdMembers(self.home, nodes, self.cleanups)
        # A million keys of the largest curve are more than it takes by default.
        members.flags = [f"--quota-backend-bytes={8 * 2**30}"]
        if self.tight:
            members.flags += ["--heartbeat-interval=20", "--election-timeout=100"]
        if self.certs:
            members.tls = trusting(self.certs)
            members.flags += [
                f"--peer-trusted-ca-file={self.certs}/ca.pem",
                "--peer-client-cert-auth",
            ]
            # Clients log in before the measurement, so a cheap hash only saves time.
            members.flags += ["--bcrypt-cost=4"]
            for member, flags in enumerate(members.own_flags):
                own = self.certs / f"node{member + 1}"
                for port in ("", "peer-"):
                    flags += [f"--{port}cert-file={own}.pem", f"--{port}key-file={own}.key"]
        return members

    def restart_one(self) -> float:
        """Kills a member, and returns the seconds until it serves again."""
        self.servers.stop(0)
        begun = time.monotonic()
        self.launch(0)
        return time.monotonic() - begun

    def leaders(self) -> list[int]:
        return [member for member, port in enumerate(self.servers.ports) if leads(port)]

    def knows(self, workload: str) -> bool:
        return workload not in LACKING

    def command(self, workload: str) -> list[str | Path]:
        return client_command(self.versus, workload, self.endpoints, self.certs)

    def version(self) -> str:
        said = subprocess.run(["etcd", "--version"], check=True, capture_output=True, text=True)
        return said.stdout.splitlines()[0].split()[-1]


def client_command(
    versus: Path, workload: str, endpoints: str, certs: Path | None = None
) -> list[str | Path]:
    """Runs a workload through etcd's client. With `certs`, the client uses TLS and logs in."""
    tls = [f"--cacert={certs}/ca.pem"] if certs else []
    return [versus / "ringfence-versus", "etcd", workload, "--endpoints", endpoints, *tls]


def leads(port: int) -> bool:
    """A node says that it leads itself."""
    request = urllib.request.Request(f"http://127.0.0.1:{port}/v3/maintenance/status", data=b"{}")
    try:
        with urllib.request.urlopen(request, timeout=2) as answer:
            said = json.load(answer)
    except OSError:
        return False
    return bool(said.get("leader", "0") == said["header"]["member_id"])
