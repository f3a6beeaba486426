"""One caller, who tries to read and to write through each port of a member.

The argument is a `Plan` as JSON. For each line of standard input, the caller tries all ports, and
prints the results as a line of JSON. It keeps its connections from one round to the next.
"""

from __future__ import annotations

import encodings.idna  # noqa: F401  Another user may be unable to import it later.
import http.client
import json
import os
import socket
import ssl
import struct
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass

SERVED, REFUSED = "served", "refused"
# The operator writes this key before each round, with the round's number.
KEY = "secret"
NOBODY = 65534
PATIENCE_S = 120
Rounds = Iterator[list[bool]]


@dataclass
class Plan:
    host: str
    # Each port's number, and whether it has TLS.
    ports: dict[str, tuple[int, bool]]
    is_other_user: bool
    has_certificate: bool
    token: str


class Port:
    def __init__(self, plan: Plan, name: str) -> None:
        self.plan = plan
        self.number, self.has_tls = plan.ports[name]

    def connect(self) -> socket.socket:
        connection = socket.create_connection((self.plan.host, self.number), PATIENCE_S)
        if not self.has_tls:
            return connection
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations("certs/ca.pem")
        if self.plan.has_certificate:
            context.load_cert_chain("certs/client.pem", "certs/client.key")
        return context.wrap_socket(connection, server_hostname=self.plan.host)

    def web(self) -> Callable[..., http.client.HTTPResponse]:
        connection = http.client.HTTPConnection(self.plan.host, self.number)
        connection.sock = self.connect()
        connection.auto_open = False
        headers = {"Authorization": f"Bearer {self.plan.token}"} if self.plan.token else {}

        def ask(method: str, path: str, body: str | None = None) -> http.client.HTTPResponse:
            connection.request(method, path, body, headers)
            return connection.getresponse()

        return ask


def is_served(passed: bool, answer: bytes) -> bool:
    """A refusal must say what the operator can choose."""
    if not passed and b"trusted_network" not in answer:
        sys.exit(f"an unexplained refusal: {answer!r}")
    return passed


def command(port: Port, *words: str) -> bool:
    flags = [f"--endpoints={port.plan.host}:{port.number}", "--timeout=2m"]
    if port.has_tls:
        flags.append("--cacert=certs/ca.pem")
    if port.has_tls and port.plan.has_certificate:
        flags += ["--cert=certs/client.pem", "--cert-key=certs/client.key"]
    if port.plan.token:
        flags.append("--credentials=token")
    done = subprocess.run(
        ["ringfence", *flags, *words],
        executable=f"/proc/self/fd/{PROGRAM}",
        pass_fds=[PROGRAM],
        env={},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        check=False,
    )
    return is_served(done.returncode == 0, done.stderr)


def client(port: Port) -> Rounds:
    ask = port.web()
    requests = (
        ("GET", f"/v1/kv/{KEY}", None),
        ("GET", "/v1/browse/keys", None),
        ("PUT", "/v1/kv/mine", "1"),
        ("POST", "/v3/kv/range", '{"key":"c2VjcmV0"}'),
        ("POST", "/v3/kv/put", '{"key":"bWluZQ=="}'),
    )
    watched: list[bool] = []
    while True:
        answers = (ask(*request) for request in requests)
        results = [is_served(answer.status < 300, answer.read()) for answer in answers]
        events = port.web()("GET", f"/v1/kv/{KEY}?watch")
        results += [is_served(events.status == 200, b"" if events.status == 200 else events.read())]
        yield [*results, *watched, command(port, "kv", "get", KEY)]
        watched = [any(b"round 2" in line for line in events)]


def redis(port: Port) -> Rounds:
    stream = port.connect().makefile("rwb", buffering=0)

    def ask(request: bytes) -> bool:
        stream.write(request + b"\r\n")
        answer = stream.readline()
        return bool(answer) and is_served(not answer.startswith(b"-"), answer)

    while True:
        yield [ask(b"SET mine 1"), ask(b"EXISTS mine")]


def zookeeper(port: Port) -> Rounds:
    connection = port.connect()
    stream = connection.makefile("rb")

    def sized(data: bytes) -> bytes:
        return struct.pack(">i", len(data)) + data

    def exchange(request: bytes) -> bytes:
        connection.sendall(sized(request))
        return stream.read(int.from_bytes(stream.read(4), "big"))

    if not exchange(struct.pack(">iqiq", 0, 0, 40_000, 0) + sized(bytes(16))):
        return
    children = struct.pack(">ii", 1, 8) + sized(b"/") + b"\0"
    anyone = struct.pack(">ii", 1, 31) + sized(b"world") + sized(b"anyone")
    create = struct.pack(">ii", 2, 1) + sized(b"/mine") + sized(b"") + anyone + struct.pack(">i", 3)
    while True:
        yield [exchange(request)[12:16] == bytes(4) for request in (children, create)]


def peer(port: Port) -> Rounds:
    """The port trusts each caller that gets an answer to HTTP/2's greeting."""
    while True:
        connection = port.connect()
        connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        yield [bool(connection.recv(1))]


def metrics(port: Port) -> Rounds:
    while True:
        figures = port.web()("GET", "/metrics").read()
        if b"ringfence_leader" not in figures:
            sys.exit(f"the metrics aren't open: {figures!r}")
        yield [KEY.encode() in figures, port.web()("GET", f"/v1/kv/{KEY}").status == 200]


PROBES = {
    "client": client,
    "redis": redis,
    "redis-tls": redis,
    "zookeeper": zookeeper,
    "zookeeper-tls": zookeeper,
    "peer": peer,
    "metrics": metrics,
}
# Another user may be unable to reach the program by its path.
PROGRAM = os.open(os.environ["RINGFENCE_CLI"], os.O_RDONLY)


def verdict(rounds: Rounds) -> str:
    results = []
    with suppress(StopIteration, ConnectionError, ssl.SSLError):
        results = next(rounds)
    if not any(results):
        return REFUSED
    return SERVED if all(results) else f"served in part: {results}"


def main() -> None:
    plan = Plan(**json.loads(sys.argv[1]))
    if plan.is_other_user:
        os.setgroups([])
        os.setgid(NOBODY)
        os.setuid(NOBODY)
    probes = {name: PROBES[name](Port(plan, name)) for name in plan.ports}
    for _ in sys.stdin:
        print(json.dumps({name: verdict(rounds) for name, rounds in probes.items()}), flush=True)


if __name__ == "__main__":
    main()
