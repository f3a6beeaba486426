"""The distance between members, and the speed of their disks. delay.c adds both."""

from __future__ import annotations

import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from statistics import median

from testbed import Failed, free_ports

from .common import HOME


@cache
def delay_program() -> Path:
    HOME.mkdir(parents=True, exist_ok=True)
    source, program = Path(__file__).parents[1] / "delay.c", HOME / "delay"
    if subprocess.run(["cc", "-O2", source, "-o", program], check=False).returncode:
        raise Failed("Delays need a C compiler, and the headers of Linux 5.19 or later.")
    return program


@dataclass(frozen=True)
class Setting:
    title: str
    round_trip_ms: int = 0
    added_sync_ms: int = 0

    def launcher(self, member: int = 0) -> list[str]:
        """Returns the words that go before a member's command, to delay its syncs."""
        if not self.added_sync_ms:
            return []
        return [str(delay_program()), "syncs", str(self.added_sync_ms * 1000)]

    @contextmanager
    def links(self, ports: list[int], spare: list[int]) -> Iterator[list[int]]:
        """Yields the ports to dial instead of `ports`. A proxy listens on the `spare` ones."""
        if not self.round_trip_ms:
            yield ports
            return
        routes = [f"{near}:{far}" for near, far in zip(spare, ports)]
        command = [str(delay_program()), "links", str(self.round_trip_ms * 500), *routes]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as proxy:
            try:
                if not (proxy.stdout and proxy.stdout.readline()):
                    raise Failed("The proxy between the members didn't start.")
                yield spare
            finally:
                proxy.kill()

    @contextmanager
    def connection(self) -> Iterator[tuple[socket.socket, socket.socket]]:
        """Yields both ends of a connection like those between members."""
        with socket.create_server(("127.0.0.1", 0)) as server, ExitStack() as stack:
            (port,) = stack.enter_context(self.links([server.getsockname()[1]], free_ports(1)))
            near = stack.enter_context(socket.create_connection(("127.0.0.1", port)))
            yield near, stack.enter_context(server.accept()[0])

    def measured_round_trip_ms(self) -> float:
        took = []
        with self.connection() as (near, far):
            for _ in range(15):
                begun = time.perf_counter()
                for sender, receiver in [(near, far), (far, near)]:
                    sender.sendall(b"x")
                    receiver.recv(1)
                took.append((time.perf_counter() - begun) * 1000)
        return median(took)

    def measured_sync_ms(self) -> float:
        script = "from benchmark.measuring import disk_sync_ms; print(disk_sync_ms())"
        command = [*self.launcher(), sys.executable, "-c", script]
        done = subprocess.run(command, stdout=subprocess.PIPE, check=False)
        if done.returncode:
            raise Failed("Syncs can't be delayed on this machine.")
        return float(done.stdout)


MACHINE = Setting("One machine")
SETTINGS = {
    "machine": MACHINE,
    "zones": Setting("Zones", round_trip_ms=2, added_sync_ms=2),
    "regions": Setting("Regions", round_trip_ms=30, added_sync_ms=1),
}
