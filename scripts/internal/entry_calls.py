"""`scripts/entry-calls`: counts the members' system calls while one caller writes."""

from __future__ import annotations

import http.client
import subprocess
import sys
import tempfile
from collections import Counter
from contextlib import ExitStack, closing
from pathlib import Path

from testbed import Failed, until
from testbed.members import Members

WRITES = 1000
VALUE = b"v" * 256
# For each kind: its calls, and how many an entry may cost all members together.
KINDS = {
    "syncs": ({"fsync", "fdatasync", "sync_file_range"}, 7),
    "file writes": ({"pwrite64"}, 7),
    "file lookups": ({"statx", "newfstatat", "fstat"}, 5),
    "socket writes and wake-ups": ({"write", "writev", "sendto", "sendmsg"}, 16),
    "socket reads": ({"read", "recvfrom", "recvmsg"}, 12),
    "polls": ({"epoll_wait", "epoll_pwait"}, 16),
    # Most are sled's, which wakes seven threads for each flush.
    "waits for threads": ({"futex"}, 66),
}
OTHERS_MAX = 3


def write(connection: http.client.HTTPConnection, times: int) -> None:
    for _ in range(times):
        connection.request("PUT", "/v1/kv/key", VALUE)
        answer = connection.getresponse()
        body = answer.read()
        if answer.status >= 300:
            raise Failed(f"a write failed: {answer.status} {body.decode()}")


def is_traced(pid: int) -> bool:
    threads = Path(f"/proc/{pid}/task").glob("*/status")
    return all("TracerPid:\t0\n" not in status.read_text() for status in threads)


def count(members: Members, report: Path) -> Counter[str]:
    pids = [process.pid for process in members.processes.values()]
    command = ["strace", "-fcq", "-Uname,calls", f"-o{report}", *(f"-p{pid}" for pid in pids)]
    port = members.ports[members.leader()]
    with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
        write(connection, 10)
        with subprocess.Popen(command) as tracer:
            try:
                until("strace follows the members", lambda: all(map(is_traced, pids)))
                write(connection, WRITES)
            finally:
                tracer.terminate()
    rows = (line.split() for line in report.read_text().splitlines())
    return Counter({name: int(calls) for name, calls in rows if calls.isdigit()})


def main(program: str) -> int:
    with ExitStack() as cleanups:
        home = Path(cleanups.enter_context(tempfile.TemporaryDirectory()))
        members = Members(home, 3, cleanups, program)
        members.start()
        calls = count(members, home / "calls")
    if calls["fdatasync"] < 2 * WRITES:
        raise Failed(f"strace has missed calls: {calls}")
    total = calls.pop("total")
    rows = [
        (kind, sum(calls.pop(name, 0) for name in names), limit)
        for kind, (names, limit) in KINDS.items()
    ]
    rows.append(("others", calls.total(), OTHERS_MAX))
    over = [kind for kind, counted, limit in rows if counted > limit * WRITES]
    print(f"{'KIND':28}{'EACH ENTRY':>10}{'LIMIT':>7}")
    for kind, counted, limit in rows:
        print(f"{kind:28}{counted / WRITES:10.1f}{limit:7}")
    print(f"{'all':28}{total / WRITES:10.1f}")
    if over:
        print(f"An entry costs too many calls: {', '.join(over)}.", file=sys.stderr)
    return int(bool(over))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
