"""Ends the transaction of a lost lock whose block goes on, by cutting its connection."""

import os
import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

from ._base import BaseClaims
from ._threads import start_thread

# Seconds that the block has to leave by itself, which keeps its connection usable.
_GRACE = 2


@contextmanager
def cut_after_loss(lock: BaseClaims, connection: object) -> Iterator[None]:
    """`connection` is the driver's own."""
    # Once the block has ended, the connection may serve another transaction.
    mutex, has_ended = threading.Lock(), False

    def cut() -> None:
        # If this fails, the connection is closed already, or the successor's check will end it.
        with mutex, suppress(Exception):
            if not has_ended:
                lock._has_cut = True
                with socket.socket(fileno=os.dup(_descriptor(connection))) as link:
                    link.shutdown(socket.SHUT_RDWR)

    def on_loss() -> None:
        timer = threading.Timer(_GRACE, cut)
        timer.daemon = True
        with suppress(RuntimeError):  # Python is shutting down.
            start_thread(timer)

    lock._transactions.add(on_loss)
    try:
        yield
    finally:
        with mutex:
            has_ended = True
        lock._transactions.discard(on_loss)


@contextmanager
def blaming_loss(lock: BaseClaims) -> Iterator[None]:
    """Reports the loss instead of the errors of a cut connection, also of its rollback."""
    try:
        yield
    except Exception:
        if lock._has_cut:
            lock._check_owned()
        raise


def _descriptor(connection: Any) -> int:
    """Finds the socket of asyncpg, aiomysql, PyMySQL, or a driver with `fileno`."""
    if stream := getattr(connection, "_transport", None) or getattr(connection, "_writer", None):
        return int(stream.get_extra_info("socket").fileno())
    return int(getattr(connection, "_sock", connection).fileno())
