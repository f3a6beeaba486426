"""ZooKeeper with its sample's settings, which sync every write. From Maven Central."""

from __future__ import annotations

import os
import re
import subprocess
from pathlib import Path

from testbed.zookeeper import SETTINGS, TIMEOUTS, ZooKeeperMembers, asked

from .jars import class_path
from .setting import MACHINE, Setting
from .system import SystemInSetting

# Followers wait 0.8 s for a silent leader, instead of 10 s. They notice a dead one at once.
TIGHT_TIMEOUTS = "tickTime=200 initLimit=50 syncLimit=4"
# Its client renews sessions by itself, each on a connection of its own.
LACKING = {"renew", "hold"}


class ZooKeeper(SystemInSetting):
    name = "zookeeper"

    def __init__(
        self,
        _programs: Path | None,
        versus: Path,
        jars: str | None = None,
        setting: Setting = MACHINE,
    ) -> None:
        super().__init__(setting)
        self.jars = jars or os.environ.get("ZOOKEEPER_JAR") or class_path()
        self.versus = versus

    def configured(self, nodes: int) -> ZooKeeperMembers:
        members = ZooKeeperMembers(self.home, nodes, self.cleanups, self.jars)
        members.flags = f"{TIGHT_TIMEOUTS if self.tight else TIMEOUTS} {SETTINGS}".split()
        return members

    def leaders(self) -> list[int]:
        return [one for one, port in enumerate(self.servers.ports) if "Mode: leader" in asked(port)]

    def knows(self, workload: str) -> bool:
        return workload not in LACKING

    def command(self, workload: str) -> list[str | Path]:
        return client_command(self.versus, workload, self.endpoints)

    def version(self) -> str:
        said = subprocess.run(
            ["java", "-cp", self.jars, "org.apache.zookeeper.version.VersionInfoMain"],
            capture_output=True,
            text=True,
        )
        return next(iter(re.findall(r"version (\d+(?:\.\d+)+)", said.stdout)), "of unknown version")


def client_command(versus: Path, workload: str, endpoints: str) -> list[str | Path]:
    """Runs a workload through ZooKeeper's client in Rust."""
    return [versus / "ringfence-versus", "zookeeper", workload, "--endpoints", endpoints]
