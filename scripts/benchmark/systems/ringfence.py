"""Ringfence: nodes by `ringfence-cluster`, clients by `ringfence bench`."""

import subprocess
import time
from contextlib import suppress

from testbed import Cluster, Failed

from .common import HOME, NotReady, gone, until


class Ringfence:
    name = "ringfence"
    workloads = {"put", "get", "stale-get", "mixed", "lock", "handoff", "semaphore", "elect", "watch", "renew", "hold"}

    def __init__(self, programs, _versus):
        self.programs = programs
        self.home = HOME / "ringfence"
        self.cluster = Cluster(programs, self.home, "--configuration", "nowhere")
        self.cluster.environment["RINGFENCED"] = str(programs / "ringfenced")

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
        try:
            self.cluster.control("restart", "1")
        except Failed as failed:
            raise NotReady(f"node 1 of Ringfence: {failed}") from None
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
        said = subprocess.run([self.programs / "ringfenced", "--version"], check=True, capture_output=True, text=True)
        return said.stdout.split()[1]
