"""A pytest plugin that gives kazoo's suite our members in place of the ZooKeeper that it starts."""

from __future__ import annotations

import threading
from pathlib import Path
from typing import Any

from kazoo.testing import harness

from ensemble import Ensemble

# Parts of the names of tests that don't apply.
LEFT_OUT = [
    # Ringfence has neither SASL nor `reconfig`.
    "test_sasl",
    "TestReconfig",
    # These need the key stores of kazoo's own servers.
    "TestSSLClient",
    # These test kazoo's packaging, and its handlers for other event loops.
    "test_build",
    "gevent",
    "eventlet",
    # These use no server, and some connect to addresses outside the cluster.
    "TestClientConstructor",
    "test_utils",
]
# One test stops two members from two threads.
CONTROL = threading.Lock()


class Member:
    def __init__(self, ensemble: Ensemble, node: dict[str, Any]) -> None:
        self.ensemble = ensemble
        self.number = str(node["node"])
        self.address = node["zookeeper_address"]
        self.running = True

    def stop(self) -> None:
        with CONTROL:
            self.ensemble.control("kill", self.number)
        self.running = False

    def run(self) -> None:
        if not self.running:
            self.ensemble.control("restart", self.number)
        self.running = True


class Members(list[Member]):
    def start(self) -> None:
        for member in self:
            member.run()

    def terminate(self) -> None:
        """Keeps the cluster for the next class of tests."""

    def get_logs(self) -> list[str]:
        return []


def pytest_addoption(parser: Any) -> None:
    parser.addoption("--binaries", type=Path, help="the directory of ringfence-cluster")


def pytest_configure(config: Any) -> None:
    ensemble = Ensemble(config.option.binaries, Path.cwd())
    members = Members(Member(ensemble, node) for node in ensemble.nodes())
    harness.get_global_cluster = lambda: members
    chosen = [f"({config.option.keyword})"] if config.option.keyword else []
    config.option.keyword = " and ".join(chosen + [f"not {name}" for name in LEFT_OUT])
