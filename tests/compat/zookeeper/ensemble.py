"""Three members that serve ZooKeeper's protocol, and the programs that use them."""

from __future__ import annotations

import shlex
from pathlib import Path

from install import QUICK_JVM
from testbed import Cluster, Program


class Ensemble(Cluster):
    def __init__(self, binaries: Path, place: Path) -> None:
        super().__init__(binaries, place / "cluster")
        self.place = place

    def hosts(self) -> str:
        return ",".join(node["zookeeper_address"] for node in self.nodes())

    def run(self, name: str, *command: str | Path) -> Program:
        return Program(shlex.join(map(str, command)), [], self.place, self, f"{name}.log")

    def kill_members_under(self, program: Program) -> None:
        """Kills the leader, then each other member, so that every session has to move.

        The program prints `ready` first, and the file `killed` tells it to go on. The last member
        stays dead.
        """
        program.until("ready")
        leader = self.leader()
        second, last = (node["node"] for node in self.nodes() if node["node"] != leader)
        for node in (leader, second):
            self.control("kill", str(node))
            self.leader()
            self.control("restart", str(node))
        self.control("kill", str(last))
        self.leader()
        (self.place / "killed").touch()


def java(classes: str, *words: str) -> list[str]:
    logging = "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"
    return ["java", *QUICK_JVM, logging, "-cp", classes, *words]
