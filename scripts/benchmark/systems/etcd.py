"""etcd: default settings, but for the ports and the room it has."""

import json
import ssl
import subprocess
import time
import urllib.request

from testbed import free_ports

from .common import Processes, until
from .setting import MACHINE


class Etcd:
    name = "etcd"
    # It has no semaphore.
    workloads = {"put", "get", "stale-get", "mixed", "lock", "handoff", "elect", "watch", "renew", "hold"}

    def __init__(self, _programs, versus, setting=MACHINE, certs=None):
        """`certs`: the directory of `ringfence-cluster certs`, for TLS on all ports."""
        self.versus, self.setting, self.certs = versus, setting, certs
        self.processes = Processes("etcd")
        self.home = self.processes.home

    def start(self, nodes, tight=False):
        """`tight`: an election begins after a tenth of a second to a fifth, instead of one second to two."""
        self.processes.clear()
        ports = free_ports(3 * nodes)
        clients, peers = ports[0::3], ports[1::3]
        dialed = self.processes.helpers.enter_context(self.setting.links(peers, ports[2::3]))
        host = "https://127.0.0.1" if self.certs else "http://127.0.0.1"
        everybody = ",".join(f"n{i}={host}:{port}" for i, port in enumerate(dialed))
        for i, (client, peer) in enumerate(zip(clients, peers)):
            arguments = [
                "etcd", "--name", f"n{i}", "--data-dir", str(self.home / f"n{i}"),
                "--listen-client-urls", f"{host}:{client}", "--advertise-client-urls", f"{host}:{client}",
                "--listen-peer-urls", f"{host}:{peer}", "--initial-advertise-peer-urls", f"{host}:{dialed[i]}",
                "--initial-cluster", everybody, "--initial-cluster-state", "new", "--log-level", "error",
                # A million keys of the largest curve are more than it takes by default.
                "--quota-backend-bytes", str(8 * 2**30),
                *(["--heartbeat-interval", "20", "--election-timeout", "100"] if tight else []),
            ]  # fmt: skip
            if self.certs:
                cert, key = (self.certs / f"node{i + 1}.{kind}" for kind in ("pem", "key"))
                arguments += ["--cert-file", cert, "--key-file", key, "--peer-cert-file", cert, "--peer-key-file", key]
                arguments += ["--peer-trusted-ca-file", self.certs / "ca.pem", "--peer-client-cert-auth"]
                # Clients log in before the measurement, so a cheap hash only saves time.
                arguments += ["--bcrypt-cost", "4"]
            self.processes.begin(f"n{i}", [*self.setting.launcher(), *arguments])
        self.ports = {f"n{i}": client for i, client in enumerate(clients)}
        self.pids = self.processes.pids()
        self.endpoints = ",".join(f"127.0.0.1:{port}" for port in clients)
        until("etcd", lambda: all(healthy(port, self.certs) for port in clients))

    def restart_one(self):
        """Kills a node, and gives the seconds until it serves again."""
        self.processes.kill("n0")
        begun = time.monotonic()
        self.processes.begin("n0", None)
        until("etcd", lambda: self.serves("n0"))
        self.pids = self.processes.pids()
        return time.monotonic() - begun

    def leader(self):
        """The node that leads, if one says so."""
        return next((node for node, port in self.ports.items() if leads(port)), None)

    def serves(self, node):
        return healthy(self.ports[node])

    def stop(self):
        self.processes.end()

    def command(self, workload):
        return client_command(self.versus, workload, self.endpoints, self.certs)

    def version(self):
        said = subprocess.run(["etcd", "--version"], check=True, capture_output=True, text=True)
        return said.stdout.splitlines()[0].split()[-1]


def client_command(versus, workload, endpoints, certs=None):
    """Runs a workload through etcd's client. With `certs`, the client uses TLS and logs in."""
    return [versus / "ringfence-versus", "etcd", workload, "--endpoints", endpoints, *(["--cacert", certs / "ca.pem"] if certs else [])]


def healthy(port, certs=None):
    """A node's own account: it knows a leader and can write."""
    tls = certs and ssl.create_default_context(cafile=certs / "ca.pem")
    if tls:
        # Test certificates lack extensions that Python 3.13 asks for.
        tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
    try:
        with urllib.request.urlopen(f"http{'s' if tls else ''}://127.0.0.1:{port}/health", timeout=2, context=tls) as answer:
            return b'"true"' in answer.read()
    except OSError:
        return False


def leads(port):
    """A node says that it leads itself."""
    request = urllib.request.Request(f"http://127.0.0.1:{port}/v3/maintenance/status", data=b"{}")
    try:
        with urllib.request.urlopen(request, timeout=2) as answer:
            said = json.load(answer)
    except OSError:
        return False
    return said.get("leader", "0") == said["header"]["member_id"]
