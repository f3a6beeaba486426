"""Checks that memory and disk stay bounded under a long load. See scripts/soak."""

from __future__ import annotations

import argparse
import json
import signal
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from testbed import Cluster

SPARED = 1
LOADS = {"put": ["--rate=60", "--value-size=16384"], "lock": ["--rate=20"]}
SAMPLE_SECONDS = 5
CHANGE_SECONDS = 120
# The history and the log need about four minutes to reach their limits.
MINUTES_MIN = 20
GROWTH_MAX = 1.25


class Members(Cluster):
    def __init__(self, binaries: Path, directory: Path) -> None:
        super().__init__(binaries, directory, f"--configuration={directory}/none")
        self.environment["RINGFENCED"] = str(binaries / "ringfenced")
        self.cli = [f"{binaries}/ringfence", "--json"]

    def status(self) -> Any:
        return json.loads(output(*self.cli, "cluster", "status"))

    def change_leader(self) -> str:
        leader = self.status()["leader"]
        if leader == SPARED:
            output(*self.cli, "cluster", "transfer-leader", "2")
            return "transfers"
        self.control("kill", str(leader))
        time.sleep(3)
        self.control("restart", str(leader))
        return "kills"


class Record:
    def __init__(self) -> None:
        self.peaks: dict[tuple[str, int], list[int]] = defaultdict(lambda: [0] * 10)
        self.counts = dict.fromkeys(("snapshots", "purges", "transfers", "kills"), 0)
        self.indexes: dict[tuple[str, int], int] = {}

    def sample(self, cluster: Members, tenth: int) -> None:
        pids = {node["node"]: node["pid"] for node in cluster.nodes()}
        for member in cluster.status()["members"]:
            number = member["id"]
            if not pids[number] or member.get("alarms"):
                raise SystemExit(f"Member {number} has stopped or raised an alarm: {member}")
            if not member["reachable"]:
                continue
            for what, size in (
                ("memory", peak_memory(pids[number])),
                ("disk", member["disk_bytes"]),
            ):
                peaks = self.peaks[what, number]
                peaks[tenth] = max(peaks[tenth], size >> 20)
            for what, field in (("snapshots", "snapshot_index"), ("purges", "purged_index")):
                if (member[field] or 0) > self.indexes.get((what, number), 0):
                    self.indexes[what, number] = member[field]
                    self.counts[what] += 1

    def report(self) -> list[str]:
        """Prints the figures, and returns the reasons to fail."""
        problems = [f"The run saw no {what}." for what, count in self.counts.items() if not count]
        print("Peak MiB in each tenth of the run")
        for (what, member), peaks in sorted(self.peaks.items()):
            print(f"{what:>6} of {member}:" + "".join(f"{peak:6}" for peak in peaks))
            if not all(peaks):
                problems.append(f"The {what} of member {member} wasn't measured in every tenth.")
            elif max(peaks[7:]) > GROWTH_MAX * max(peaks[2:5]):
                problems.append(f"The {what} of member {member} grows.")
        print(", ".join(f"{count} {what}" for what, count in self.counts.items()))
        return problems


def output(*command: str) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def peak_memory(pid: int) -> int:
    """Returns the highest resident size since the last call, so that no short peak is missed."""
    status = Path(f"/proc/{pid}/status").read_text()
    Path(f"/proc/{pid}/clear_refs").write_text("5")
    return int(status.split("VmHWM:")[1].split()[0]) << 10


def soak(binaries: Path, seconds: int, stack: ExitStack) -> list[str]:
    Path(".ringfence").mkdir(exist_ok=True)
    home = stack.enter_context(tempfile.TemporaryDirectory(prefix="soak-", dir=".ringfence"))
    cluster = Members(binaries, Path(home, "cluster"))
    stack.callback(cluster.control, "down")
    cluster.start("--nodes=3")
    cluster.cli.append(f"--endpoints={cluster.endpoints()}")
    loads = {}
    for name, options in LOADS.items():
        command = [*cluster.cli, "bench", name, "--clients=16", f"--seconds={seconds}", *options]
        with Path(home, name).open("w") as results:
            loads[name] = subprocess.Popen([*command, f"--prefix=soak/{name}/"], stdout=results)
        stack.callback(loads[name].kill)

    record, begun, next_change = Record(), time.monotonic(), CHANGE_SECONDS
    while (elapsed := time.monotonic() - begun) < seconds:
        for name, load in loads.items():
            if load.poll() is not None:
                raise SystemExit(f"The load '{name}' ended after {elapsed:.0f} s.")
        record.sample(cluster, int(10 * elapsed / seconds))
        if elapsed > next_change:
            record.counts[cluster.change_leader()] += 1
            next_change += CHANGE_SECONDS
        time.sleep(SAMPLE_SECONDS)

    problems = record.report()
    for name, load in loads.items():
        load.wait()
        print(Path(home, name).read_text().splitlines()[-1])
    return problems


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/soak", usage="%(prog)s [MINUTES]")
    parser.add_argument("binaries", type=Path)
    parser.add_argument("minutes", type=int, nargs="?", default=60)
    arguments = parser.parse_args()
    if arguments.minutes < MINUTES_MIN:
        parser.error(f"growth shows only in a run of at least {MINUTES_MIN} minutes")
    # An exit, unlike a signal's default, stops the servers and removes their data.
    for stop in (signal.SIGHUP, signal.SIGINT, signal.SIGTERM):
        signal.signal(stop, lambda number, _: sys.exit(128 + number))
    with ExitStack() as stack:
        problems = soak(arguments.binaries, 60 * arguments.minutes, stack)
    if problems:
        raise SystemExit("\n".join(problems))
    print("Memory and disk stayed bounded.")


if __name__ == "__main__":
    main()
