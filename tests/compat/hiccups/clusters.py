"""Three members of each system, and the hiccups that strike them."""

from __future__ import annotations

import os
import signal
import subprocess
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from testbed import output, port_of, reserve_port, until, zookeeper
from testbed.etcd import EtcdMembers
from testbed.members import Members
from testbed.servers import Servers

# Each member runs in a group of its own, by which the firewall knows its packets.
FIRST_GROUP = 60000


class Cluster:
    """`ports` has each member's port for each kind of caller."""

    def __init__(self, system: str, home: Path, cleanups: ExitStack, count: int = 3) -> None:
        self.system = system
        self.cleanups = cleanups
        self.servers: Servers
        elections = []
        if system == "zookeeper":
            jars = os.environ["ZOOKEEPER_JAR"]
            self.servers = ensemble = zookeeper.ZooKeeperMembers(home, count, cleanups, jars)
            ensemble.flags = f"{zookeeper.TIMEOUTS} {zookeeper.SETTINGS}".split()
            elections = ensemble.elections
            self.ports = {"ZooKeeper": ensemble.ports}
        elif system == "etcd":
            self.servers = EtcdMembers(home, count, cleanups)
            self.ports = {"etcd": self.servers.ports}
        else:
            self.servers = members = Members(home, count, cleanups)
            members.flags = []
            members.advertised = members.endpoints.split(",")
            self.ports = dict.fromkeys(("gRPC", "HTTP", "etcd"), members.ports)
            for protocol in ("ZooKeeper", "Redis"):
                self.ports[protocol] = [reserve_port(cleanups) for _ in members.all]
                for flags, port in zip(members.own_flags, self.ports[protocol]):
                    flags.append(f"--{protocol.lower()}-listen=127.0.0.1:{port}")
        self.programs = [self.servers.program for _ in self.servers.all]
        ports = ",".join(map(str, [*map(port_of, self.servers.peers), *elections]))
        self.between_members = f"-p tcp -m multiport --ports {ports}"

    def mount_disks(self) -> None:
        """Gives each member a file system that can be frozen."""
        for member in self.servers.all:
            data = self.servers.data(member)
            data.mkdir()
            output("mkfs.ext4", "-q", f"{data}.image", "512M")
            output("mount", "-o", "loop", f"{data}.image", data)
            self.cleanups.callback(output, "umount", "--lazy", data)
            (data / "lost+found").rmdir()

    def start(self) -> None:
        for member in self.servers.all:
            self.launch(member)
        self.settle()

    def launch(self, member: int) -> None:
        self.servers.launcher = ["setpriv", f"--regid={FIRST_GROUP + member}", "--clear-groups"]
        self.servers.program = self.programs[member]
        self.servers.launch(member)

    def settle(self) -> None:
        until("the members serve", lambda: all(map(self.servers.serves, self.servers.all)))

    def leads(self, member: int) -> bool:
        if self.system == "zookeeper":
            return "Mode: leader" in zookeeper.asked(self.servers.ports[member])
        if isinstance(self.servers, Members):
            return self.servers.leader() == member
        return b"etcd_server_is_leader 1" in self.servers.request(member, "GET", "/metrics")[1]

    def leader(self) -> int:
        return until("a member leads", lambda: list(filter(self.leads, self.servers.all)))[0]

    def term(self) -> int:
        """Only Ringfence's elections are reported, so the others' term is 0."""
        if not isinstance(self.servers, Members):
            return 0
        return int(self.servers.api("GET", "cluster")["term"])

    def pause(self, members: Iterable[int], seconds: float) -> None:
        with self.paused(members):
            time.sleep(seconds)

    @contextmanager
    def paused(self, members: Iterable[int]) -> Iterator[None]:
        with ExitStack() as resume:
            for member in members:
                process = self.servers.processes[member]
                process.send_signal(signal.SIGSTOP)
                resume.callback(process.send_signal, signal.SIGCONT)
            yield

    def lose_packets(self, seconds: float) -> None:
        with firewall(f"INPUT {self.between_members} -j DROP"):
            time.sleep(seconds)

    def hang_disk(self, seconds: float) -> None:
        # A session of its own thaws the disk even after Ctrl-C. Its writers couldn't be killed.
        script = f'fsfreeze --freeze "$0" && sleep {seconds}; fsfreeze --unfreeze "$0"'
        disk = self.servers.data(self.leader())
        subprocess.run(["sh", "-c", script, disk], check=True, start_new_session=True)

    @contextmanager
    def cut_off(self, member: int) -> Iterator[None]:
        sent = f"-m owner --gid-owner {FIRST_GROUP + member} {self.between_members}"
        called = f"-p tcp --dport {port_of(self.servers.peers[member])}"
        with firewall(f"INPUT {called} -j DROP"), firewall(f"OUTPUT {sent} -j DROP"):
            yield


@contextmanager
def firewall(rule: str) -> Iterator[None]:
    output("iptables", "--wait", "--append", *rule.split())
    try:
        yield
    finally:
        output("iptables", "--wait", "--delete", *rule.split())


HICCUPS: dict[str, Callable[[Cluster, float], None]] = {
    "The leader pauses": lambda it, seconds: it.pause([it.leader()], seconds),
    "A follower pauses": lambda it, seconds: it.pause([(it.leader() + 1) % 3], seconds),
    "All pause": lambda it, seconds: it.pause(it.servers.all, seconds),
    "Packets are lost": Cluster.lose_packets,
    "The leader's disk hangs": Cluster.hang_disk,
}
