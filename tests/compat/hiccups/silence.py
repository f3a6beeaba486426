"""A member that can't renew a ZooKeeper session falls silent, although it keeps the connection.

Each reply would prolong the client's trust in a session that the other members may end.
"""

from __future__ import annotations

import socket
import struct
import time
from contextlib import suppress

from clusters import Cluster
from testbed import Failed
from wire import TIMEOUT_S

SESSION_S = 18
OVERDUE_AFTER_S = 1
NEW_SESSION = struct.pack(">iiqiqi16x", 44, 0, 0, SESSION_S * 1000, 0, 16)
PING_XID = -2
PING = struct.pack(">iii", 8, PING_XID, 11)
ROOT_EXISTS = struct.pack(">iiii1s?", 14, 1, 3, 1, b"/", False)


class Session:
    def __init__(self, connection: socket.socket) -> None:
        self.connection = connection
        self.replies = connection.makefile("rb")
        connection.sendall(NEW_SESSION)
        self.next_xid()

    def next_xid(self) -> int:
        if not (length := self.replies.read(4)):
            raise ConnectionError("the member has closed the connection")
        reply = self.replies.read(int.from_bytes(length, "big"))
        return int.from_bytes(reply[:4], "big", signed=True)

    def read(self) -> bool:
        """Returns whether a ping's reply came before the read's."""
        self.connection.sendall(ROOT_EXISTS)
        has_pong = False
        while self.next_xid() == PING_XID:
            has_pong = True
        return has_pong

    def is_renewing(self) -> bool:
        """The member holds a ping's reply back only while a renewal is in flight."""
        self.connection.sendall(PING)
        return not any([self.read(), self.read()])


def check(cluster: Cluster) -> None:
    address = ("127.0.0.1", cluster.ports["ZooKeeper"][0])
    with socket.create_connection(address, TIMEOUT_S) as connection:
        session = Session(connection)
        session.read()
        # The first renewal is due after a third of the timeout.
        time.sleep(SESSION_S / 4)
        with cluster.paused([1, 2]), suppress(TimeoutError, ConnectionError):
            connection.settimeout(1)
            while not session.is_renewing():
                time.sleep(0.1)
            time.sleep(OVERDUE_AFTER_S)
            session.read()
            # A renewal that was committed just before the pause may have ended meanwhile.
            if session.is_renewing():
                raise Failed("a member answers reads although it can't renew their session")
    print("A member without a majority has stopped answering its ZooKeeper client")
