"""Two machines as network namespaces, the members on one of them, and their operator."""

from __future__ import annotations

import os
import re
import subprocess
from dataclasses import dataclass
from pathlib import Path

from testbed import Failed, Program, output, plain_environment, until

LOOPBACK, HERE, THERE = "127.0.0.1", "192.0.2.1", "192.0.2.2"
SERVER, CLI = os.environ["RINGFENCED"], os.environ["RINGFENCE_CLI"]
# The server's own list of ports. A new one fails the table until it has a probe.
PORTS = re.findall(r"^ +--([a-z-]+)-listen ", output(SERVER, "--help"), re.MULTILINE)


def number(port: str, member: int = 1) -> int:
    return 7600 + 10 * PORTS.index(port) + member


@dataclass(frozen=True)
class Setup:
    """A member's present settings."""

    name: str
    host: str
    has_tls: bool = False
    needs_certificates: bool = False
    has_optional_certificates: bool = False
    is_trusted: bool = False

    def ports(self) -> list[str]:
        return [port for port in PORTS if self.has_tls or not port.endswith("-tls")]

    def is_tls(self, port: str) -> bool:
        return self.has_tls and (port == "client" or port.endswith("-tls"))

    def host_of(self, port: str) -> str:
        """A plain peer port beyond loopback needs a trusted network."""
        return LOOPBACK if port == "peer" and not self.is_trusted else self.host


@dataclass(frozen=True)
class Member:
    cluster: str
    setup: Setup
    id: int = 1
    # Empty for a member that joins.
    founders: tuple[int, ...] = (1,)

    @property
    def data(self) -> str:
        return f"{self.cluster}{self.id}"

    def addresses(self, member: int) -> tuple[str, str]:
        return f"{LOOPBACK}:{number('client', member)}", f"{LOOPBACK}:{number('peer', member)}"

    def flags(self) -> list[str]:
        setup = self.setup
        client, peer = self.addresses(self.id)
        founders = ",".join(f"{one}={'/'.join(self.addresses(one))}" for one in self.founders)
        flags = [
            f"--cluster={self.cluster}",
            f"--node-id={self.id}",
            f"--data-dir={self.data}",
            f"--client-address={client}",
            f"--peer-address={peer}",
            f"--members={founders}" if founders else "--join=true",
            "--founding-wait-ms=0",
            "--disk-reserve-bytes=1048576",
        ]
        for port in setup.ports():
            flags.append(f"--{port}-listen={setup.host_of(port)}:{number(port, self.id)}")
        if setup.has_tls:
            flags += ["--client-tls-cert=certs/node1.pem", "--client-tls-key=certs/node1.key"]
        if setup.needs_certificates:
            flags.append("--client-tls-ca=certs/ca.pem")
        if setup.has_optional_certificates:
            flags += ["--client-tls-ca=certs/ca.pem", "--client-certificates=optional"]
        if setup.is_trusted:
            flags.append("--trusted-network=all")
        return flags


class Network:
    """This namespace with the members, and the other machine's beside it."""

    def __init__(self, place: Path) -> None:
        self.place = place
        self.environment = plain_environment() | {"XDG_CONFIG_HOME": str(place / "operator")}
        self.members: list[Program] = []
        other = Program("unshare", ["--net", "sleep", "1800"], place, self).process.pid
        own = Path("/proc/self/ns/net").readlink()
        until("a second namespace", lambda: Path(f"/proc/{other}/ns/net").readlink() != own)
        self.there = ["nsenter", f"--target={other}", "--net"]
        for where, words in (
            ([], "link set lo up"),
            ([], f"link add here type veth peer name there netns {other}"),
            ([], f"address add {HERE}/24 dev here"),
            ([], "link set here up"),
            (self.there, f"address add {THERE}/24 dev there"),
            (self.there, "link set there up"),
        ):
            output(*where, "ip", *words.split())
        output(Path(CLI).with_name("ringfence-cluster"), "certs", place / "certs", "--host", HERE)
        (place / "p").write_text("a long password", encoding="utf-8")
        # Another local user presents the certificate.
        output("chmod", "-R", "a+rX", place)

    def start(self, member: Member, *flags: str) -> Program:
        log = f"{len(Program.running)}.log"
        self.members.append(Program(SERVER, [*member.flags(), *flags], self.place, self, log=log))
        return self.members[-1]

    def serve(self, member: Member) -> Member:
        self.start(member).until("ringfenced is ready")
        return member

    def stop_members(self) -> None:
        while self.members:
            self.members[-1].process.terminate()
            self.members.pop().ended()

    def operator(self, member: Member, *words: str) -> str:
        command = [CLI, f"--endpoints={member.addresses(member.id)[0]}", "--timeout=2m"]
        command.append(f"--credentials={member.data}/.machine-token")
        if member.setup.has_tls:
            command += ["--cacert=certs/ca.pem", "--cert=certs/client.pem"]
            command.append("--cert-key=certs/client.key")
        return output(*command, *words, cwd=self.place, env=self.environment)

    def stranger(self, *words: str) -> tuple[int, str]:
        """Runs a program on the other machine. Returns its exit code and its output."""
        done = subprocess.run(
            [*self.there, *words],
            cwd=self.place,
            env=self.environment | {"XDG_CONFIG_HOME": str(self.place / "stranger")},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=300,
            check=False,
        )
        return done.returncode, (done.stdout + done.stderr).decode(errors="replace")


def contains(what: str, text: str, words: str) -> None:
    if words not in text:
        raise Failed(f"{what}: {text!r} lacks {words!r}")
