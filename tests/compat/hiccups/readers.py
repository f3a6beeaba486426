"""Hundreds of clients read one large value at once. Together, the replies exceed the buffers."""

from __future__ import annotations

import selectors
import socket
import struct
import time
from contextlib import ExitStack
from pathlib import Path

from clusters import Cluster
from testbed import Failed
from wire import TIMEOUT_S, kazoo, redis

CLIENTS = 450
VALUE = bytes(900_000)
NEW_SESSION = struct.pack(">iiqiqi16x", 44, 0, 0, 40_000, 0, 16)
GET_DATA = struct.pack(">iiii6s?", 19, 1, 4, 6, b"/large", False)


def read_together(port: int, greeting: bytes, request: bytes) -> None:
    with ExitStack() as cleanups, selectors.DefaultSelector() as unfinished:
        connect = (socket.create_connection(("127.0.0.1", port), TIMEOUT_S) for _ in range(CLIENTS))
        missing = {cleanups.enter_context(client): len(VALUE) for client in connect}
        for client in missing:
            client.sendall(greeting)
        for client in missing:
            client.recv(4096)
            unfinished.register(client, selectors.EVENT_READ, client)
        for client in missing:
            client.sendall(request)
        # At first the clients read slowly, as over a shared link, so that the replies pile up.
        pauses_s = iter([0.2] * 15)
        while unfinished.get_map():
            time.sleep(next(pauses_s, 0))
            if not (ready := unfinished.select(TIMEOUT_S)):
                raise Failed("a reader gets no reply")
            for key, _ in ready:
                if not (piece := key.data.recv(16 << 10)):
                    raise Failed("the member has closed a reader's connection")
                missing[key.data] -= len(piece)
                if missing[key.data] <= 0:
                    unfinished.unregister(key.data)


def check(cluster: Cluster) -> None:
    # In this namespace, the kernel must not take the replies off the member's hands.
    for direction in "rw":
        Path(f"/proc/sys/net/ipv4/tcp_{direction}mem").write_text("4096 32768 32768")
    zookeeper_port, redis_port = (cluster.ports[name][0] for name in ("ZooKeeper", "Redis"))
    with ExitStack() as cleanups:
        kazoo([zookeeper_port], 40, cleanups).create("/large", VALUE)
        redis(redis_port, cleanups).set("large", VALUE)
    read_together(zookeeper_port, NEW_SESSION, GET_DATA)
    read_together(redis_port, b"PING\r\n", b"GET large\r\n")
    print(f"{CLIENTS} ZooKeeper and {CLIENTS} Redis clients have read a large value")
