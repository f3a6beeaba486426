"""Connections to one member, in each protocol. None of them retries a call."""

from __future__ import annotations

import http.client
import socket
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from queue import SimpleQueue
from typing import Any

import grpc
from kazoo.client import KazooClient
from redis import Redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from testbed import Failed

TIMEOUT_S = 60
NEEDS_LEADER = (("hasleader", "true"),)
Metadata = tuple[tuple[str, str], ...]


def varint(number: int) -> bytes:
    high, low = divmod(number, 128)
    return bytes([low + 128]) + varint(high) if high else bytes([low])


def message(*fields: int | bytes) -> bytes:
    """Encodes the fields 1, 2, … of a protobuf message."""
    return b"".join(
        varint(8 * tag) + varint(value)
        if isinstance(value, int)
        else varint(8 * tag + 2) + varint(len(value)) + value
        for tag, value in enumerate(fields, 1)
    )


class Grpc:
    def __init__(self, port: int, cleanups: ExitStack) -> None:
        options = [("grpc.enable_retries", 0), ("grpc.enable_http_proxy", 0)]
        self.channel = cleanups.enter_context(grpc.insecure_channel(f"127.0.0.1:{port}", options))

    def call(self, method: str, *fields: int | bytes, metadata: Metadata = ()) -> None:
        self.channel.unary_unary(method)(message(*fields), TIMEOUT_S, metadata)

    def stream(self, method: str, *fields: int | bytes, metadata: Metadata = ()) -> Iterator[bytes]:
        """Sends one request, and leaves the stream open."""
        requests: SimpleQueue[bytes | None] = SimpleQueue()
        requests.put(message(*fields))
        try:
            yield from self.channel.stream_stream(method)(iter(requests.get, None), None, metadata)
        finally:
            requests.put(None)


def http_open(port: int, method: str, path: str, cleanups: ExitStack) -> http.client.HTTPResponse:
    connection = http.client.HTTPConnection("127.0.0.1", port, TIMEOUT_S)
    connection.request(method, f"/v1/{path}")
    # Unlike closing, a shutdown also wakes the thread that reads.
    cleanups.callback(hang_up, cleanups.enter_context(connection.sock.dup()))
    response = connection.getresponse()
    if response.status >= 300:
        raise Failed(response.read().decode())
    return response


def hang_up(connection: socket.socket) -> None:
    with suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)


def http_call(port: int, method: str, path: str) -> bytes:
    with ExitStack() as cleanups:
        return http_open(port, method, path, cleanups).read()


def kazoo(ports: list[int], timeout_s: float, cleanups: ExitStack) -> Any:
    hosts = [f"127.0.0.1:{port}" for port in ports]
    client = KazooClient(hosts, timeout_s, randomize_hosts=False)
    client.start(TIMEOUT_S)
    cleanups.callback(client.close)
    cleanups.callback(client.stop)
    return client


def redis(port: int, cleanups: ExitStack) -> Any:
    client = Redis("127.0.0.1", port, socket_timeout=TIMEOUT_S, retry=Retry(NoBackoff(), 0))
    return cleanups.enter_context(client)
