"""The network between an example and its member."""

from __future__ import annotations

import asyncio
import socket
import struct
from contextlib import suppress

from testbed.proxy import Proxy, on_loop


def reset(connection: asyncio.StreamWriter) -> None:
    """A close sends a reset only if the socket doesn't linger."""
    with suppress(OSError):
        at_once = struct.pack("ii", 1, 0)
        connection.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, at_once)
    connection.transport.abort()


class Network(Proxy):
    def __init__(self, ports: list[int]) -> None:
        self.is_resetting = False
        # The member's end of each client's connection.
        self.ends: dict[asyncio.StreamWriter, asyncio.StreamWriter] = {}
        super().__init__(ports)

    def start_resetting(self) -> None:
        """Resets both ends of each connection, also of later ones, as a firewall does."""

        def reset_all() -> None:
            self.is_resetting = True
            for end in [*self.ends.values(), *self.ends]:
                reset(end)

        on_loop(reset_all)

    def time_out_at_member(self) -> None:
        """Fails the member's connections, as its kernel does when no packet is acknowledged."""
        on_loop(lambda: list(map(reset, self.ends.values())))

    def heal(self) -> None:
        self.is_resetting = False
        super().heal()

    async def forward(
        self,
        requests: asyncio.StreamReader,
        member: asyncio.StreamWriter,
        client: asyncio.StreamWriter,
    ) -> None:
        if self.is_resetting:
            reset(member)
            reset(client)
            return
        self.ends[client] = member
        try:
            await super().forward(requests, member, client)
        finally:
            del self.ends[client]
