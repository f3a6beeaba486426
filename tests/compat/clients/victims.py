"""Three ways for one member to die: it is killed, frozen, or cut off from its peers."""

import asyncio
import os
import signal
import socket
import struct
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from pathlib import Path

from testbed import port_of
from testbed.members import Members
from testbed.proxy import LOOP, on_loop

DEATHS = ("killed", "frozen", "cut off")
NETLINK_SOCK_DIAG, SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST = 4, 20, 1


def socket_name(local_port: int, remote_port: int) -> str | None:
    """Returns the name that a loopback connection's socket has in its process's /proc/PID/fd.

    sock_diag(7) describes the question. /proc/net/tcp would take seconds on a busy machine.
    """
    loopback = socket.inet_aton("127.0.0.1")
    ends = struct.pack("!HH16s16s", local_port, remote_port, loopback, loopback)
    request = struct.pack("=BBxxi36sIq", socket.AF_INET, socket.IPPROTO_TCP, -1, ends, 0, -1)
    header = struct.pack("=IHH8x", 16 + len(request), SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, NETLINK_SOCK_DIAG) as kernel:
        kernel.send(header + request)
        answer = kernel.recv(1024)
    if struct.unpack_from("=H", answer, 4) != (SOCK_DIAG_BY_FAMILY,):
        return None
    return f"socket:[{struct.unpack_from('=I', answer, 84)[0]}]"


def open_files(process: int) -> Iterator[str]:
    with suppress(OSError):
        for descriptor in Path(f"/proc/{process}/fd").iterdir():
            with suppress(OSError):
                yield os.readlink(descriptor)


class Cut:
    """Holds back all bytes between one member and its peers, and closes nothing."""

    def __init__(self, member: int, process: int, callers: list[asyncio.StreamWriter]) -> None:
        self.member, self.process = member, process
        self.healed = on_loop(asyncio.Event)
        # On a busy machine a later question could stall the other members' connections.
        self.is_dialer = self.identify(callers)

    def identify(self, callers: list[asyncio.StreamWriter]) -> dict[asyncio.StreamWriter, bool]:
        """All members dial from one address, so only the kernel can tell them apart."""
        own, ends = set(open_files(self.process)), ("peername", "sockname")
        return {
            one: socket_name(*(one.get_extra_info(end)[1] for end in ends)) in own
            for one in callers
        }

    async def hold(self, caller: asyncio.StreamWriter, callee: int) -> None:
        """Returns when the connection may pass bytes."""
        if callee != self.member and caller not in self.is_dialer:
            self.is_dialer.update(await asyncio.to_thread(self.identify, [caller]))
        if callee == self.member or self.is_dialer[caller]:
            await self.healed.wait()


class Victims:
    """Relays the members' connections to each other. Make it before the members start."""

    def __init__(self, members: Members, cleanups: ExitStack) -> None:
        self.members = members
        self.cut: Cut | None = None
        # Each connection has a task, to which the loop keeps only a weak reference.
        self.callers: dict[asyncio.StreamWriter, object] = {}
        members.peer_addresses = []
        for member in members.all:
            listen = asyncio.start_server(partial(self.relay, member), "127.0.0.1", 0)
            server = asyncio.run_coroutine_threadsafe(listen, LOOP).result()
            cleanups.callback(on_loop, server.close)
            members.peer_addresses.append(f"127.0.0.1:{server.sockets[0].getsockname()[1]}")

    @contextmanager
    def dead(self, member: int, how: str) -> Iterator[None]:
        """The operator calls another member meanwhile. Afterwards the member has caught up."""
        members = self.members
        # The operator calls the first of the processes.
        members.processes[member] = process = members.processes.pop(member)
        with ExitStack() as revival:
            if how == "killed":
                members.stop(member)
                revival.callback(members.launch, member)
            elif how == "frozen":
                process.send_signal(signal.SIGSTOP)
                revival.callback(process.send_signal, signal.SIGCONT)
            else:
                self.cut = cut = Cut(member, process.pid, list(self.callers))
                revival.callback(on_loop, cut.healed.set)
            yield
        members.until_caught_up(member)

    def until_others_serve(self) -> None:
        self.members.until_caught_up(next(iter(self.members.processes)))

    async def relay(
        self, member: int, requests: asyncio.StreamReader, caller: asyncio.StreamWriter
    ) -> None:
        async def copy(source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
            with suppress(OSError), closing(sink):
                while True:
                    data = await source.read(1 << 16)
                    if self.cut and not self.cut.healed.is_set():
                        await self.cut.hold(caller, member)
                    if not data:
                        return
                    sink.write(data)
                    await sink.drain()

        self.callers[caller] = asyncio.current_task()
        with suppress(OSError), closing(caller):
            port = port_of(self.members.peers[member])
            answers, callee = await asyncio.open_connection("127.0.0.1", port)
            await asyncio.gather(copy(requests, callee), copy(answers, caller))
        del self.callers[caller]
