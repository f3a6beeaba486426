"""Three members that serve ZooKeeper's protocol, and the programs that use them."""

from __future__ import annotations

import shlex
import time
from pathlib import Path
from typing import Callable

from cluster import PATIENCE_S, Cluster, Failed, Program
from install import QUICK_JVM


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


def succeeds(program: Program) -> None:
    if program.ended():
        raise Failed(program.end())


def expect(actual: object, wanted: object) -> None:
    if actual != wanted:
        raise Failed(f"expected {wanted!r}, got {actual!r}")


def until(what: str, holds: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE_S
    while not holds():
        if time.monotonic() > deadline:
            raise Failed(f"timed out waiting until {what}")
        time.sleep(0.2)
