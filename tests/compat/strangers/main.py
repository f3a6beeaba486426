"""Checks what a stranger on the network can do to a new, an existing and a restored cluster."""

from __future__ import annotations

import json
import os
import struct
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from testbed import Failed, Program, output, plain_environment, same, until

HERE, THERE = "192.0.2.1", "192.0.2.2"
SERVER, CLI = os.environ["RINGFENCED"], os.environ["RINGFENCE_CLI"]
CLIENT, PEER, ZOOKEEPER, REDIS = 7600, 7610, 2180, 6370
TRUSTS_PEERS = "--trusted-network=peers"
# Sends standard input to a port, and prints the first answer.
EXCHANGE = f"""
import socket, sys
connection = socket.create_connection(("{HERE}", int(sys.argv[1])), 60)
connection.sendall(sys.stdin.buffer.read())
sys.stdout.buffer.write(connection.recv(4096))
"""


class Network:
    """This namespace with the members, and the stranger's beside it."""

    def __init__(self, place: Path) -> None:
        self.place = place
        self.environment = plain_environment() | {"XDG_CONFIG_HOME": str(place / "operator")}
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

    def settings(self, cluster: str, member: int = 1, size: int = 1) -> list[str]:
        founders = (f"{n}={HERE}:{CLIENT + n}/{HERE}:{PEER + n}" for n in range(1, size + 1))
        ports = {"client": CLIENT, "peer": PEER, "zookeeper": ZOOKEEPER, "redis": REDIS}
        return [
            f"--cluster={cluster}",
            f"--node-id={member}",
            f"--data-dir={cluster}{member}",
            f"--members={','.join(founders)}",
            "--founding-wait-ms=0",
            *(f"--{name}-listen=0.0.0.0:{port + member}" for name, port in ports.items()),
        ]

    def start(self, *flags: str) -> Program:
        return Program(SERVER, list(flags), self.place, self, log=f"{len(Program.running)}.log")

    def serve(self, *flags: str) -> Program:
        member = self.start(*flags)
        member.until("ringfenced is ready")
        return member

    def operator(self, cluster: str, *words: str) -> str:
        token = f"--credentials={cluster}1/.machine-token"
        command = [CLI, f"--endpoints={HERE}:{CLIENT + 1}", "--timeout=2m", token, *words]
        return output(*command, cwd=self.place, env=self.environment)

    def stranger(self, *words: str, sends: bytes = b"") -> tuple[int, str]:
        done = subprocess.run(
            [*self.there, *words],
            cwd=self.place,
            env=self.environment | {"XDG_CONFIG_HOME": str(self.place / "stranger")},
            input=sends,
            capture_output=True,
            timeout=300,
            check=False,
        )
        return done.returncode, (done.stdout + done.stderr).decode(errors="replace")

    def command(self, words: str) -> tuple[int, str]:
        endpoint = f"--endpoints={HERE}:{CLIENT + 1}"
        return self.stranger(CLI, endpoint, "--timeout=2m", *words.split())

    def http(self, method: str, path: str, body: str = "") -> tuple[int, str]:
        address = f"http://{HERE}:{CLIENT + 1}{path}"
        curl = ["curl", "--noproxy", "*", "-sw", "%{http_code}", "-X", method, address]
        answer = self.stranger(*curl, *(["--data", body] if body else []))[1]
        return int(answer[-3:]), answer[:-3]

    def exchange(self, port: int, request: bytes) -> str:
        return self.stranger(sys.executable, "-c", EXCHANGE, str(port + 1), sends=request)[1]

    def alarms(self, cluster: str) -> str:
        status = json.loads(self.operator(cluster, "--json", "cluster", "status"))
        alarms = [alarm for one in status["members"] for alarm in one["alarms"]]
        return " ".join(alarm["message"] for alarm in alarms if alarm["kind"] == "open")


def contains(what: str, text: str, words: str) -> None:
    if words not in text:
        raise Failed(f"{what}: {text!r} lacks {words!r}")


def refuses_stranger(network: Network, cluster: str) -> None:
    network.operator(cluster, "kv", "put", "secret", "the value")
    before = network.operator(cluster, "kv", "list") + network.operator(cluster, "session", "list")
    for words in (
        "kv get secret",
        "kv list",
        "kv history secret",
        "watch secret",
        "kv put secret other",
        "kv delete secret",
        "lock run job -- true",
        "lock list",
        "session list",
        "backup stolen",
        "user list",
        "user add other --no-password",
        "access off",
        "cluster remove 1 --force",
    ):
        code, said = network.command(words)
        same(f"the exit code of `{words}`, which said {said!r}", code, 1)
        contains(words, said, "may not")
    same("a stranger's `access on`", network.command("access on --admin o --password-file p")[0], 1)
    for method, path in (("GET", "/v1/kv/secret"), ("PUT", "/v1/kv/secret")):
        same(f"{method} {path}", network.http(method, path)[0], 403)
    for path, body in (
        ("/v3/kv/range", '{"key":"c2VjcmV0"}'),
        ("/v3/kv/put", '{"key":"c2VjcmV0"}'),
        ("/v3/auth/user/add", '{"name":"root","password":"other"}'),
    ):
        contains(path, network.http("POST", path, body)[1], "user name is empty")
    for command in (b"GET key", b"SET key value"):
        contains(command.decode(), network.exchange(REDIS, command + b"\r\n"), "-NO")
    connect = struct.pack(">iqiqi16s", 0, 0, 30_000, 0, 16, b"")
    answer = network.exchange(ZOOKEEPER, struct.pack(">i", len(connect)) + connect)
    same("the answer to ZooKeeper's handshake", answer, "")
    after = network.operator(cluster, "kv", "list") + network.operator(cluster, "session", "list")
    same("the keys and sessions", after, before)
    same("the exit code of the status", network.command("cluster status")[0], 0)
    same("the health check", network.http("GET", "/readyz")[0], 200)


def a_new_cluster_is_closed(network: Network) -> list[Program]:
    flags = [network.settings("new", member, 3) for member in (1, 2, 3)]
    members = [network.start(*own, TRUSTS_PEERS) for own in flags[:2]]
    until("an answer", lambda: network.http("GET", "/readyz")[0] == 503)
    # These calls wait for the founding, so they are the first that the cluster sees.
    early = (f"cluster add 9 --client {THERE}:1 --peer {THERE}:2", "backup early", "kv put early 1")
    with ThreadPoolExecutor() as pool:
        answers = pool.map(network.command, early)
        members.append(network.start(*flags[2], TRUSTS_PEERS))
        for words, (code, said) in zip(early, answers):
            same(f"whether `{words}` passed, which said {said!r}", code == 0, False)
    refuses_stranger(network, "new")
    same("the keys", network.operator("new", "kv", "list", "--keys-only").split(), ["secret"])
    contains("the advice", network.command("kv get secret")[1], "access on --admin")
    same("the alarms", network.alarms("new"), "")

    network.operator("new", "access", "on", "--admin=alice", "--password-file=p")
    refuses_stranger(network, "new")
    same("the login", network.command("login alice --password-file p --out token")[0], 0)
    same("the admin's read", network.command("--credentials token kv get secret")[0], 0)
    same("a repeat", network.command("access on --admin alice --password-file p")[0], 0)
    return members


def a_plain_peer_port_founds_nothing(network: Network) -> list[Program]:
    member = network.start(*network.settings("plain"))
    until("the reason", lambda: "trusted_network" in network.http("GET", "/readyz")[1])
    same("the health check", network.http("GET", "/readyz")[0], 503)
    return [member]


def an_open_cluster_stays_open_with_an_alarm(network: Network) -> list[Program]:
    member = network.serve(*network.settings("open"), "--trusted-network=all")
    same("a write", network.command("kv put colour blue")[0], 0)
    same("the alarms", network.alarms("open"), "")
    network.operator("open", "backup", "open.backup")
    member.stop()

    member = network.serve(*network.settings("open"))
    same("a read", network.command("kv get colour"), (0, "blue\n"))
    contains("the alarm", network.alarms("open"), "may read and change everything")
    contains("the alarm", network.alarms("open"), "can pass as a member")
    log = member.output
    until("the warning about TLS", lambda: b"set client_tls_cert" in log.read_bytes())
    contains("the log", log.read_text(encoding="utf-8"), "ringfence access on")
    return [member]


def a_restored_cluster_is_closed(network: Network) -> list[Program]:
    restore = [SERVER, "restore", "open.backup", *network.settings("restored")]
    code, said = network.stranger(*restore)
    same("the exit code with a plain peer port", code, 2)
    contains("its reason", said, "trusted_network")
    contains("the warning", network.stranger(*restore, TRUSTS_PEERS)[1], "roles are on")
    member = network.serve(*network.settings("restored"), TRUSTS_PEERS)
    refuses_stranger(network, "restored")
    network.operator("restored", "access", "off")
    same("a read", network.command("kv get colour"), (0, "blue\n"))
    return [member]


def a_restore_with_other_addresses_is_closed_too(network: Network) -> list[Program]:
    flags = network.settings("moved")
    restore = [SERVER, "restore", "open.backup", *flags, "--trusted-network=all"]
    same("the exit code of the restore", network.stranger(*restore)[0], 0)
    member = network.serve(*flags, TRUSTS_PEERS)
    refuses_stranger(network, "moved")
    return [member]


def main() -> None:
    with tempfile.TemporaryDirectory() as place:
        try:
            network = Network(Path(place))
            (network.place / "p").write_text("a long password", encoding="utf-8")
            for case in (
                a_new_cluster_is_closed,
                a_plain_peer_port_founds_nothing,
                an_open_cluster_stays_open_with_an_alarm,
                a_restored_cluster_is_closed,
                a_restore_with_other_addresses_is_closed_too,
            ):
                for member in case(network):
                    member.stop()
                print("ok:", case.__name__.replace("_", " "))
        finally:
            Program.stop_all()


if __name__ == "__main__":
    main()
