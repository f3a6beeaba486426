"""Ringfence: nodes by `ringfence-cluster`, clients by `ringfence bench`."""

import signal
import time
from contextlib import ExitStack, suppress
from pathlib import Path

from testbed import Cluster, Failed, output, until
from testbed.members import Members

from .common import gone
from .system import System


def plain_members(programs: Path, home: Path, nodes: int, cleanups: ExitStack) -> Members:
    """Returns members with the default timeouts, which clients reach without a proxy."""
    members = Members(home, nodes, cleanups, str(programs / "ringfenced"))
    members.flags = []
    members.advertised = members.endpoints.split(",")
    # A server that counts which of its code runs writes the counts only if it stops in order.
    cleanups.callback(members.stop, how=signal.SIGTERM)
    return members


def version_of(programs: Path) -> str:
    return output(programs / "ringfenced", "--version").split()[1]


class Ringfence(System):
    name = "ringfence"

    def __init__(self, programs: Path, _versus: Path) -> None:
        self.programs = programs

    @property
    def cluster(self) -> Cluster:
        cluster = Cluster(self.programs, self.home, "--configuration", "nowhere")
        cluster.environment["RINGFENCED"] = str(self.programs / "ringfenced")
        return cluster

    def start(self, nodes):
        # What an earlier run left that was broken off.
        self.stop()
        self.cluster.control("up", "--nodes", str(nodes), "--free-ports")
        self.look()

    def look(self):
        """Learns where the nodes are."""
        self.pids = [node["pid"] for node in self.cluster.nodes()]
        self.endpoints = self.cluster.endpoints()

    def restart_one(self):
        """Kills a node, and gives the seconds until it serves again."""
        self.cluster.control("kill", "1")
        # Its memory is given back first, which takes a while if that is much, and its ports are held meanwhile.
        until("the end of node 1 of Ringfence", lambda: gone(self.pids[0]))
        begun = time.monotonic()
        self.cluster.control("restart", "1")
        took = time.monotonic() - begun
        self.look()
        return took

    def stop(self):
        # In good order first: a server that counts which of its code runs writes that down as it ends.
        with suppress(Failed):
            self.cluster.control("down")
        if self.home.exists():
            self.cluster.control("wipe")

    def command(self, workload):
        return [self.programs / "ringfence", "--endpoints", self.endpoints, "--json", "bench", workload]

    def version(self):
        return version_of(self.programs)
