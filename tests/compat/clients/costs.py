"""Measures what numbered writes cost a client, and what heartbeats cost a member.

    PYTHONPATH=tests/support python3 tests/compat/clients/costs.py NEW OLD [ROUNDS]

NEW and OLD are directories with optimised builds of ringfence and ringfenced. Both commands call
the new server. The limit of open files must be above 10 500.
"""

from __future__ import annotations

import json
import os
import socket
import statistics
import struct
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from testbed import expect, output
from testbed.members import Members

LOADS = ["--clients=1", "--clients=64", "--clients=64 --connections=1", "--clients=1024"]
LISTENERS = [250, 1000, 10_000]
LISTEN_S = 20
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEADERS, SETTINGS = 0, 1, 4
END_STREAM, ACK, END_HEADERS = 1, 1, 4
REQUEST = {
    ":method": "POST",
    ":scheme": "http",
    ":path": "/ringfence.v1.Cluster/Heartbeats",
    ":authority": "localhost",
    "content-type": "application/grpc",
    "te": "trailers",
}


@contextmanager
def cluster(programs: Path) -> Iterator[Members]:
    with tempfile.TemporaryDirectory() as directory, ExitStack() as cleanups:
        members = Members(Path(directory), 3, cleanups, str(programs / "ringfenced"))
        members.disks = Path(directory)
        members.advertised = members.endpoints.split(",")
        members.start()
        yield members


def put_rate(programs: Path, members: Members, load: str) -> float:
    words = ["--json", f"--endpoints={members.endpoints}", "bench", "put", *load.split()]
    lines = output(programs / "ringfence", *words, "--warmup=0.5s", "--duration=2s")
    result: dict[str, float] = json.loads(lines.splitlines()[-1])
    expect(result["errors"], 0)
    return result["ops"]


def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    return len(payload).to_bytes(3, "big") + struct.pack(">BBI", kind, flags, stream) + payload


def listen(endpoint: str) -> socket.socket:
    """Opens a stream of heartbeats. A gRPC library would need more CPU time than the member."""
    host, port = endpoint.rsplit(":", 1)
    connection = socket.create_connection((host, int(port)))
    literals = (f"\0{chr(len(name))}{name}{chr(len(text))}{text}" for name, text in REQUEST.items())
    connection.sendall(PREFACE + frame(SETTINGS, 0, 0))
    connection.recv(1 << 16)
    call = frame(HEADERS, END_HEADERS, 1, "".join(literals).encode())
    connection.sendall(frame(SETTINGS, ACK, 0) + call + frame(DATA, END_STREAM, 1, bytes(5)))
    return connection


def cpu_share(pid: int) -> float:
    def used_s() -> float:
        threads = Path(f"/proc/{pid}/task").glob("*/schedstat")
        return sum(int(thread.read_text().split()[0]) for thread in threads) / 1e9

    before = used_s()
    time.sleep(LISTEN_S)
    return (used_s() - before) / LISTEN_S


def heartbeats(members: Members, count: int) -> None:
    member = members.leader()
    idle = cpu_share(members.processes[member].pid)
    with ExitStack() as opened:
        endpoint = members.endpoints.split(",")[member]
        listeners = [opened.enter_context(listen(endpoint)) for _ in range(count)]
        time.sleep(5)
        listeners[0].recv(1 << 16)
        share = cpu_share(members.processes[member].pid) - idle
        # Each heartbeat is one frame of data on stream 1.
        heard = listeners[0].recv(1 << 16, socket.MSG_DONTWAIT).count(frame(DATA, 0, 1)[3:])
    print(f"{count} listeners: {share:.1%} of a core, a heartbeat every {LISTEN_S / heard:.2f} s")


def main() -> None:
    new, old = Path(sys.argv[1]), Path(sys.argv[2])
    rounds = int(sys.argv[3]) if len(sys.argv) > 3 else 5
    os.environ["RINGFENCE_CLI"] = str(new / "ringfence")
    with cluster(new) as members:
        for count in LISTENERS:
            heartbeats(members, count)
        for load in LOADS:
            ratios = []
            for turn in range(rounds):
                order = (new, old) if turn % 2 else (old, new)
                rates = {programs: put_rate(programs, members, load) for programs in order}
                ratios.append(rates[new] / rates[old])
            spread = f"{min(ratios):.2f} to {max(ratios):.2f}"
            print(f"puts with {load}: {statistics.median(ratios):.2f} of the old rate ({spread})")


if __name__ == "__main__":
    main()
