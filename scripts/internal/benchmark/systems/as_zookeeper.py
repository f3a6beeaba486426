"""Ringfence on its ZooKeeper ports, with default settings. Needs only `ringfenced`."""

from __future__ import annotations

from pathlib import Path

from testbed import reserve_port
from testbed.members import Members
from testbed.zookeeper import asked

from .ringfence import plain_members, version_of
from .setting import MACHINE
from .system import SystemInSetting
from .zookeeper import LACKING, client_command


class RingfenceAsZooKeeper(SystemInSetting):
    name = "ringfence"

    def __init__(self, programs: Path, versus: Path) -> None:
        super().__init__(MACHINE)
        self.programs = programs
        self.versus = versus

    def configured(self, nodes: int) -> Members:
        members = plain_members(self.programs, self.home, nodes, self.cleanups)
        self.ports = [reserve_port(self.cleanups) for _ in members.all]
        members.own_flags = [[f"--zookeeper-listen=127.0.0.1:{port}"] for port in self.ports]
        return members

    def start(self, nodes: int) -> None:
        super().start(nodes)
        self.endpoints = ",".join(f"127.0.0.1:{port}" for port in self.ports)

    def serves(self, member: int) -> bool:
        return "Mode: " in asked(self.ports[member])

    def knows(self, workload: str) -> bool:
        return workload not in LACKING

    def command(self, workload: str) -> list[str | Path]:
        return client_command(self.versus, workload, self.endpoints)

    def version(self) -> str:
        return version_of(self.programs)
