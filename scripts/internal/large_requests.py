"""Sends the largest ZooKeeper requests while another client writes, and prints its longest wait."""

from __future__ import annotations

import argparse
import multiprocessing
import socket
import struct
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from functools import partial
from multiprocessing.connection import Connection

from testbed import free_port, until

CREATE, DELETE, EXISTS, SET_DATA, MULTI, ADD_WATCH, CLOSE = 1, 2, 3, 5, 14, 106, -11
NO_NODE = -101
REQUEST_BYTES_MAX = 1_048_575
PATH_BYTES_MAX = 65_533
EPHEMERALS_MAX = 250_000

Operation = tuple[int, bytes]


def number(value: int) -> bytes:
    return struct.pack(">i", value)


def text(value: str) -> bytes:
    return number(len(value)) + value.encode()


def create(path: str, ephemeral: bool = False) -> Operation:
    acl = number(1) + number(31) + text("world") + text("anyone")
    return CREATE, text(path) + text("") + acl + number(ephemeral)


def set_data(path: str) -> Operation:
    return SET_DATA, text(path) + text("") + number(-1)


def delete(path: str) -> Operation:
    return DELETE, text(path) + number(-1)


def multis(operations: Iterable[Operation]) -> Iterator[Operation]:
    """Packs operations into requests of the largest size."""
    end = number(-1) + b"\1" + number(-1)
    body = bytearray()
    for code, arguments in operations:
        part = number(code) + b"\0" + number(-1) + arguments
        if len(body) + len(part) + len(end) > REQUEST_BYTES_MAX:
            yield MULTI, bytes(body) + end
            body.clear()
        body += part
    yield MULTI, bytes(body) + end


class Client:
    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), 60)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb")
        self.send(struct.pack(">iqiq", 0, 0, 40_000, 0) + text("\0" * 16) + b"\0")
        self.receive()

    def send(self, frame: bytes) -> None:
        self.socket.sendall(number(len(frame)) + frame)

    def receive(self) -> bytes:
        head = self.input.read(4)
        if not head:
            raise ConnectionError("the server closed the connection")
        return self.input.read(struct.unpack(">i", head)[0])

    def call(self, operation: Operation) -> int:
        self.send(number(1) + number(operation[0]) + operation[1])
        while (frame := self.receive())[:4] == number(-1):
            pass
        multi_failed = operation[0] == MULTI and frame[16:21] == number(-1) + b"\0"
        return -1 if multi_failed else int(struct.unpack(">i", frame[12:16])[0])

    def run(self, *operations: Operation) -> None:
        for operation in operations:
            if code := self.call(operation):
                raise RuntimeError(f"operation {operation[0]} failed with {code}")

    def close(self, last_ephemeral: str) -> None:
        """Closes the session, and waits until its nodes are gone."""
        observer = Client(self.socket.getpeername()[1])
        self.run((CLOSE, b""))
        exists = (EXISTS, text(last_ephemeral) + b"\0")
        until("its nodes are gone", lambda: observer.call(exists) == NO_NODE, pause_s=0.01)


def write_until_told(port: int, pipe: Connection) -> None:
    client, longest = Client(port), 0.0
    client.call(create("/beside"))
    pipe.send(None)
    while not pipe.poll(0.002):
        began = time.monotonic()
        client.run(set_data("/beside"))
        longest = max(longest, time.monotonic() - began)
    pipe.send(longest)


@contextmanager
def measured(port: int, title: str) -> Iterator[None]:
    ours, theirs = multiprocessing.Pipe()
    writer = multiprocessing.Process(target=write_until_told, args=(port, theirs), daemon=True)
    writer.start()
    # If this end stayed open here, `recv` would wait for ever for a writer that has failed.
    theirs.close()
    ours.recv()
    yield
    # Watches and replies keep the server busy after the request's own answer.
    time.sleep(0.5)
    ours.send(None)
    print(f"{ours.recv() * 1000:6.0f} ms  {title}", flush=True)
    writer.join()


def largest_multi(port: int) -> None:
    client = Client(port)
    with measured(port, "no other request"):
        pass
    paths = [f"/{nth:x}" for nth in range(18_000)]
    creations, deletions = list(multis(map(create, paths))), list(multis(map(delete, paths)))
    writes = next(multis(set_data("/0") for _ in range(65_536)))
    with measured(port, "a multi that creates 18 000 nodes"):
        client.run(*creations)
    with measured(port, "a multi of 1 MiB that sets one node 45 000 times"):
        client.run(writes)
    with measured(port, "a multi that deletes 18 000 nodes"):
        client.run(*deletions)


def deepest_paths(port: int) -> None:
    client, watcher = Client(port), Client(port)
    levels = ["/a" * depth for depth in range(1, 8001)]
    client.run(*multis(map(create, levels)))
    watcher.run(*((ADD_WATCH, text(path) + number(1)) for path in levels[:2000]))
    paths = [f"{levels[-1]}/{nth:04}" for nth in range(3000)]
    creations = list(multis(create(path, ephemeral=True) for path in paths))
    with measured(port, "creating 3000 nodes 8000 levels deep, below 2000 recursive watches"):
        client.run(*creations)
    with measured(port, "closing their session"):
        client.close(paths[-1])


def longest_paths(port: int) -> None:
    client = Client(port)
    paths = [f"{nth:04}".rjust(PATH_BYTES_MAX - 1, "n") for nth in range(2000)]
    client.run(*multis(create(f"/{path}", ephemeral=True) for path in paths))
    with measured(port, "closing a session with 2000 paths of 64 KiB"):
        client.close(f"/{paths[-1]}")


def large_session(port: int, nodes: int) -> None:
    client = Client(port)
    client.run(*multis(create(f"/{nth:06}", ephemeral=True) for nth in range(nodes)))
    with measured(port, f"closing a session with {nodes:_} nodes".replace("_", " ")):
        client.close(f"/{nodes - 1:06}")


def serves(port: int) -> bool:
    try:
        Client(port)
    except OSError:
        return False
    return True


def on_new_server(server: str, case: Callable[[int], None]) -> None:
    port = free_port()
    ports = {"zookeeper": port, "client": free_port(), "peer": free_port()}
    flags = [f"--{name}-listen=127.0.0.1:{port}" for name, port in ports.items()]
    with tempfile.TemporaryDirectory() as directory:
        command = [server, "--dev", f"--data-dir={directory}/data", *flags]
        process = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        try:
            until("the server serves", lambda: process.poll() is not None or serves(port))
            case(port)
        finally:
            process.kill()
            process.wait()


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/large-requests")
    parser.add_argument("server")
    parser.add_argument("--small", action="store_true")
    arguments = parser.parse_args()
    nodes = EPHEMERALS_MAX // 10 if arguments.small else EPHEMERALS_MAX
    for case in (largest_multi, deepest_paths, longest_paths, partial(large_session, nodes=nodes)):
        on_new_server(arguments.server, case)


if __name__ == "__main__":
    main()
