"""The network between clients and members, with faults on demand."""

from __future__ import annotations

import asyncio
import contextlib
import threading
from collections import defaultdict, deque
from collections.abc import Callable, Iterable
from typing import TypeVar

T = TypeVar("T")

LOOP = asyncio.new_event_loop()
threading.Thread(target=LOOP.run_forever, daemon=True).start()


def on_loop(action: Callable[[], T]) -> T:
    async def run() -> T:
        return action()

    return asyncio.run_coroutine_threadsafe(run(), LOOP).result()


async def connect(ports: Iterable[int]) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """Connects to the first port that accepts."""
    for port in ports:
        with contextlib.suppress(OSError):
            return await asyncio.open_connection("127.0.0.1", port)
    raise ConnectionRefusedError


class Proxy:
    """Forwards one port of the loopback address to each member.

    With `balances`, it has one address, and gives each connection to the next member that accepts.
    """

    def __init__(self, ports: list[int], balances: bool = False) -> None:
        # In Python 3.9, an event belongs to the loop of the thread that creates it.
        self.requests, self.answers, self.late = (on_loop(asyncio.Event) for _ in range(3))
        self.clients: set[asyncio.StreamWriter] = set()
        # The loop keeps only weak references to tasks.
        self.tasks: set[object] = set()
        self.traps: dict[bytes, int] = {}
        self.trapped = 0
        self.muting: bytes | None = None
        self.muted: set[asyncio.StreamWriter] = set()
        # Limits each direction of each connection.
        self.bytes_per_second: int | None = None
        # All that the clients have sent.
        self.heard = bytearray()
        # Each connection has sent these bytes since it was muted.
        self.unanswered: dict[asyncio.StreamWriter, bytearray] = defaultdict(bytearray)
        # If this returns bytes, the proxy answers with them, and ends the connection.
        self.refusal: Callable[[bytes], bytes | None] = lambda request: None
        groups = [ports] if balances else [[port] for port in ports]
        self.servers = [
            asyncio.run_coroutine_threadsafe(self.listen(one), LOOP).result() for one in groups
        ]
        self.addresses = [f"127.0.0.1:{one.sockets[0].getsockname()[1]}" for one in self.servers]
        self.heal()

    def hold_answers(self) -> None:
        on_loop(self.answers.clear)

    def pass_answers(self) -> None:
        on_loop(self.answers.set)

    def cut(self) -> None:
        """Holds all bytes back, and closes nothing."""
        on_loop(self.requests.clear)
        self.hold_answers()

    def heal(self) -> None:
        on_loop(self.requests.set)
        self.pass_answers()

    def disconnect(self) -> None:
        """Breaks all connections in one step, so that no call moves to one that breaks next."""

        def abort_all() -> None:
            for client in self.clients:
                client.transport.abort()

        on_loop(abort_all)

    def trap(self, text: str, skip: int = 0) -> None:
        """Keeps a later request with this text back, and breaks its client's connection."""
        on_loop(self.late.clear)
        on_loop(lambda: self.traps.update({text.encode(): skip}))

    def mute(self, text: str) -> None:
        """Keeps back the answers on each connection that sends this text from now on."""
        on_loop(self.late.clear)
        self.muting = text.encode()

    def freeze(self) -> None:
        """Keeps back the answers on each connection that is open now."""
        on_loop(self.late.clear)
        on_loop(lambda: self.muted.update(self.clients))

    def deliver_trapped(self) -> None:
        """Also delivers the answers that `mute` has kept back."""
        on_loop(self.late.set)

    def close(self) -> None:
        for server in self.servers:
            on_loop(server.close)
        self.disconnect()
        self.heal()
        self.deliver_trapped()

    def springs(self, data: bytes) -> bool:
        for text in [text for text in self.traps if text in data]:
            self.traps[text] -= 1
            if self.traps[text] < 0:
                self.trapped += 1
                del self.traps[text]
                return True
        return False

    async def listen(self, ports: list[int]) -> asyncio.Server:
        turns = deque(ports)

        async def serve(requests: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
            self.tasks.add(asyncio.current_task())
            self.clients.add(client)
            order = list(turns)
            turns.rotate(-1)
            with contextlib.suppress(OSError), contextlib.closing(client):
                answers, member = await connect(order)
                await asyncio.gather(
                    self.forward(requests, member, client), self.answer(answers, client)
                )
            self.clients.discard(client)
            self.tasks.discard(asyncio.current_task())

        return await asyncio.start_server(serve, "127.0.0.1", 0)

    async def send(self, to: asyncio.StreamWriter, data: bytes) -> None:
        size = 3000 if self.bytes_per_second else len(data)
        for piece in (data[at : at + size] for at in range(0, len(data), size)):
            to.write(piece)
            await to.drain()
            if self.bytes_per_second:
                await asyncio.sleep(len(piece) / self.bytes_per_second)

    async def forward(
        self,
        requests: asyncio.StreamReader,
        member: asyncio.StreamWriter,
        client: asyncio.StreamWriter,
    ) -> None:
        with contextlib.suppress(OSError):
            while data := await requests.read(1 << 16):
                await self.requests.wait()
                self.heard += data
                if self.muting and self.muting in data:
                    self.muted.add(client)
                if client in self.muted:
                    self.unanswered[client] += data
                if refusal := self.refusal(data):
                    client.write(refusal)
                    break
                if self.springs(data):
                    client.transport.abort()
                    await self.late.wait()
                    await self.deliver_late(data, member, client)
                    self.trapped -= 1
                    break
                await self.send(member, data)
        await self.requests.wait()
        member.close()

    async def deliver_late(
        self, request: bytes, member: asyncio.StreamWriter, client: asyncio.StreamWriter
    ) -> None:
        member.write(request)
        # The member acts on the request before it learns that its caller has gone.
        await asyncio.sleep(1)

    async def answer(self, answers: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError):
            while data := await answers.read(1 << 16):
                await self.answers.wait()
                if client in self.muted:
                    await self.late.wait()
                await self.send(client, data)
        await self.answers.wait()
        client.close()
