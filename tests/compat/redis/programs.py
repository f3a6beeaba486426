"""Runs programs written for Redis against three members. See scripts/redis.

Each library's program gets a proxy's address and the members' addresses. It takes its locks, prints
`ready`, and lets rivals try them until the file `killed` exists. No rival may succeed. Then it
releases the locks, and lets several clients contend for them.
"""

from __future__ import annotations

import shutil
import signal
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Callable

import install
from demo import demo
from failovers import readers, roles, sentinels
from install import HERE, HOME
from measures import contention, rate
from servers import Members, ask
from testbed import Failed, Program, expect, port_of, succeeds
from testbed.proxy import Proxy
from workshop import Broken, Unavailable, need, skip


def cli() -> list[str]:
    need("redis-cli")
    return ["bash", str(HERE / "locks.sh")]


LIBRARIES: dict[str, Callable[[], list[str]]] = {
    "java": partial(install.java, "Locks.java"),
    "go": partial(install.go, "locks.go"),
    "python": partial(install.python, "locks.py"),
    "node": partial(install.node, "locks.mjs"),
    "php": partial(install.php, "locks.php"),
    "cli": cli,
}


def libraries(commands: dict[str, list[str]], members: Members) -> None:
    addresses = members.addresses()
    proxy = Proxy([port_of(address) for address in addresses], balances=True)
    arguments = proxy.addresses[0], ",".join(addresses)
    programs = [members.run(name, *command, *arguments) for name, command in commands.items()]
    for program in programs:
        program.until("ready")
    for _ in range(2):
        leader = str(members.leader())
        members.control("kill", leader)
        members.leader()
        members.control("restart", leader)
    (members.place / "killed").touch()
    for program in programs:
        succeeds(program)


def examples(members: Members) -> None:
    """The manual's programs print tokens that grow, and release their lock."""
    address, newest = members.addresses()[0], 0
    for command in install.python("fenced.py"), install.node("fenced.mjs"), install.go("fenced.go"):
        owner = members.run("example", *command, address)
        succeeds(owner)
        token = int(owner.until("token"))
        expect((token > newest, ask(address, "EXISTS report")), (True, ":0"))
        newest = token


OTHERS: dict[str, Callable[[Members], None]] = {
    "examples": examples,
    "demo": demo,
    "sentinels": sentinels,
    "roles": roles,
    "readers": readers,
    "contention": contention,
    "rate": rate,
}
USUAL = [*LIBRARIES, "examples", "demo", "roles", "readers"]


def attempt(name: str, work: Callable[[], object], place: Path = HOME) -> str:
    """Returns the verdict."""
    try:
        work()
    except Unavailable as why:
        skip(f"Redis' clients, {name}: {why}")
        return "skipped"
    except (Failed, Broken, subprocess.TimeoutExpired, OSError) as why:
        print(f"failed: {name}: {why}\nThe logs are in {place}.", flush=True)
        return "failed"
    return "passed"


def run(name: str, test: Callable[[Members], None], binaries: Path) -> str:
    """Runs one test on a new cluster. A failed test leaves its logs behind."""
    members = Members(binaries, Path(tempfile.mkdtemp(prefix="run-", dir=HOME)))
    begun, verdict = time.monotonic(), "failed"

    def work() -> None:
        members.start()
        test(members)

    try:
        verdict = attempt(name, work, members.place)
    finally:
        Program.stop_all()
        members.control("down" if verdict == "failed" else "wipe")
    if verdict != "failed":
        shutil.rmtree(members.place)
    if verdict == "passed":
        print(f"passed: {name} ({time.monotonic() - begun:.0f} s)", flush=True)
    return verdict


def main() -> None:
    # An exit runs the `finally` block that stops the cluster.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    binaries, names = Path(sys.argv[1]).resolve(), sys.argv[2:] or USUAL
    if unknown := [name for name in names if name not in LIBRARIES | OTHERS]:
        known = ", ".join(LIBRARIES | OTHERS)
        print(f"unknown test {unknown[0]}; choose from {known}", file=sys.stderr)
        sys.exit(2)
    HOME.mkdir(parents=True, exist_ok=True)
    commands: dict[str, list[str]] = {}

    def prepare(name: str) -> str:
        return attempt(name, lambda: commands.update({name: LIBRARIES[name]()}))

    # All are built before a cluster starts, because compilers make its members miss deadlines.
    with ThreadPoolExecutor(len(LIBRARIES)) as pool:
        verdicts = list(pool.map(prepare, [name for name in names if name in LIBRARIES]))
    if commands:
        verdicts.append(run(", ".join(sorted(commands)), partial(libraries, commands), binaries))
    verdicts += [run(name, OTHERS[name], binaries) for name in names if name in OTHERS]
    sys.exit("failed" in verdicts)


if __name__ == "__main__":
    main()
