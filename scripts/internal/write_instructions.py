"""`scripts/instructions members`: counts what one put costs three members, with callgrind."""

from __future__ import annotations

import json
import re
import socket
import struct
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import BinaryIO

from testbed import Failed, output, reserve_port
from testbed.members import Members

# Two runs agree within 5 %.
LONE_PUT_MAX = 620_000
PIPELINED_PUT_MAX = 105_000

LONE_SECONDS = 10
CLIENTS = 12
UNANSWERED = 32
PUTS_EACH = 1500
VALUE = b"v" * 256
# ZooKeeper's operations, and its permission for everything.
CREATE = 1
SET_DATA = 5
ALL = 31


def sized(data: bytes) -> bytes:
    return struct.pack(">i", len(data)) + data


def receive(answers: BinaryIO) -> bytes:
    return answers.read(int.from_bytes(answers.read(4), "big"))


def expect_success(answers: BinaryIO) -> None:
    _, _, error = struct.unpack_from(">iqi", receive(answers))
    if error:
        raise Failed(f"a write failed with ZooKeeper's error {error}")


def put_pipelined(port: int, client: int) -> int:
    """Writes one node through ZooKeeper's protocol, and returns the number of writes."""
    node = sized(f"/client-{client}".encode()) + sized(VALUE)
    everybody = struct.pack(">ii", 1, ALL) + sized(b"world") + sized(b"anyone")
    with socket.create_connection(("127.0.0.1", port)) as line, line.makefile("rb") as answers:
        line.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        line.sendall(sized(struct.pack(">iqiq", 0, 0, 40_000, 0) + sized(bytes(16))))
        receive(answers)
        line.sendall(sized(struct.pack(">ii", 1, CREATE) + node + everybody + bytes(4)))
        expect_success(answers)
        any_version = struct.pack(">i", -1)
        for number in range(PUTS_EACH + UNANSWERED):
            if number >= UNANSWERED:
                expect_success(answers)
            if number < PUTS_EACH:
                line.sendall(sized(struct.pack(">ii", number + 2, SET_DATA) + node + any_version))
    return PUTS_EACH


class Counter:
    """Three members under callgrind. They leave its profiles in `home`."""

    def __init__(self, programs: Path, home: Path, cleanups: ExitStack) -> None:
        self.programs = programs
        self.members = members = Members(home, 3, cleanups, str(programs / "ringfenced"))
        self.zookeeper_ports = [reserve_port(cleanups) for _ in members.all]
        self.dumps = 0
        members.advertised = members.endpoints.split(",")
        members.launcher = ["valgrind", "--tool=callgrind", f"--callgrind-out-file={home}/%p"]
        # Members run many times slower under callgrind.
        members.flags = ["--election-timeout-ms-min=4000", "--election-timeout-ms-max=6000"]
        members.own_flags = [
            [f"--zookeeper-listen=127.0.0.1:{port}"] for port in self.zookeeper_ports
        ]
        members.start()

    def since_last_call(self) -> int:
        """Returns the instructions of all members together."""
        self.dumps += 1
        total = 0
        for process in self.members.processes.values():
            output("vgdb", f"--pid={process.pid}", "dump")
            profile = (self.members.directory / f"{process.pid}.{self.dumps}").read_bytes()
            total += int(re.findall(rb"^totals: (\d+)", profile, re.MULTILINE)[0])
        return total

    def for_each_put(self, load: Callable[[], int]) -> int:
        """`load` returns its number of puts. The work of an equal idle time doesn't count."""
        self.since_last_call()
        begun = time.monotonic()
        puts = load()
        seconds = time.monotonic() - begun
        busy = self.since_last_call()
        # The members move replaced values into files some seconds later, which belongs to the load.
        time.sleep(seconds)
        busy += self.since_last_call()
        time.sleep(seconds)
        return (busy - 2 * self.since_last_call()) // puts

    def lone(self) -> int:
        options = f"--clients=1 --warmup=0s --duration={LONE_SECONDS}s --keys=100 --keep"
        leader = self.members.endpoints.split(",")[self.members.leader()]
        words = f"--json --endpoints={leader} bench put {options}".split()
        result = output(self.programs / "ringfence", *words, env=self.members.environment)
        return int(json.loads(result.splitlines()[-1])["ops"])

    def pipelined(self) -> int:
        with ThreadPoolExecutor(CLIENTS) as threads:
            return sum(threads.map(put_pipelined, self.zookeeper_ports * CLIENTS, range(CLIENTS)))


def main(programs: str, profiles: str = "") -> int:
    with ExitStack() as cleanups:
        home = Path(profiles or cleanups.enter_context(tempfile.TemporaryDirectory()))
        counter = Counter(Path(programs), home, cleanups)
        rows = [
            ("lone put", counter.for_each_put(counter.lone), LONE_PUT_MAX),
            ("pipelined put", counter.for_each_put(counter.pipelined), PIPELINED_PUT_MAX),
        ]
    print(f"{'THREE MEMBERS':16}{'INSTRUCTIONS':>13}{'LIMIT':>9}")
    for name, counted, limit in rows:
        print(f"{name:16}{counted:13}{limit:9}")
    over = [name for name, counted, limit in rows if counted > limit]
    if over:
        print(f"Too many instructions for: {', '.join(over)}.", file=sys.stderr)
    return int(bool(over))


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
