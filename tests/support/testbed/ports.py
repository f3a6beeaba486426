"""Ports of the loopback address, for servers that a test starts."""

import socket
from contextlib import ExitStack

_given_ports: set[int] = set()


def reserve_port(cleanups: ExitStack, host: str = "127.0.0.1") -> int:
    """A server can listen on the port, but Linux gives it to nobody else, even between restarts."""
    holder = cleanups.enter_context(socket.socket())
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind((host, 0))
    return int(holder.getsockname()[1])


def free_port(host: str = "127.0.0.1") -> int:
    """Returns a port that is free now. It never repeats one, whose server may not listen yet."""
    while True:
        with ExitStack() as held:
            port = reserve_port(held, host)
        if port not in _given_ports:
            _given_ports.add(port)
            return port


def free_ports(count: int) -> list[int]:
    return [free_port() for _ in range(count)]


def is_free(port: int) -> bool:
    try:
        socket.create_server(("127.0.0.1", port)).close()
    except OSError:
        return False
    return True


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def port_of(address: str) -> int:
    return int(address.rsplit(":", 1)[1])
