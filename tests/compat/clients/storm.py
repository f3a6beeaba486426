"""Failovers under many locks and watches. `scripts/torture --help` describes the command."""

import argparse
import json
import shutil
import signal
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import asdict, dataclass, field

import builds
from storm_cluster import SERVERS, TXN_KEYS, Cluster, chunks, put, txn
from storm_holder import OTHERS, Holder
from testbed import Failed
from testbed.members import Members
from workshop import Broken, Unavailable, Workshop

LOCKS, WATCHES, KEYS, WRITES = 20_000, 10_000, 1_000_000, 100_000
# Ten times the size may cost this many times the CPU time.
GROWTH_MAX = 12


def rust() -> list[str]:
    command = builds.DRIVERS["rust"]()
    if not shutil.which(command[0]):
        raise Unavailable(f"{command[0]} is missing; set RUST_DRIVER, or unset RINGFENCED")
    return command


def other(protocol: str) -> list[str]:
    install = ["python3 -m venv venv", "venv/bin/pip install kazoo==2.11.0 redis==8.1.0"]
    place = Workshop(builds.WORK, builds.ROOT / "proto").once("storm", install)
    return [str(place / "venv/bin/python"), str(builds.HERE / "storm_drivers.py"), protocol]


# The holder on generated stubs has no watches.
LIBRARIES = [name for name in builds.DRIVERS if name != "stubs"]
HOLDERS: dict[str, Callable[[], list[str]]] = {
    **{name: builds.DRIVERS[name] for name in LIBRARIES},
    "rust": rust,
    # The race detector would take most of the CPU time.
    "go": lambda: builds.go("driver"),
    "etcd": lambda: [*builds.go("versus"), "storm"],
    "zookeeper": lambda: other("zookeeper"),
    "redis": lambda: other("redis"),
}


@dataclass(frozen=True)
class Size:
    scale: float
    ttl_s: int = 10
    # The members' flags. Without any, the members also use the real disk.
    flags: tuple[str, ...] = ()
    # The number of locks at scale 1.
    locks: int = LOCKS

    def of(self, full: int) -> int:
        return max(round(full * self.scale), 10)


# For debug builds on a busy machine.
QUICK = Size(
    0.003,
    30,
    ("--heartbeat-ms=400", "--election-timeout-ms-min=5000", "--election-timeout-ms-max=6000"),
)


@dataclass
class Report:
    holders: list[str]
    scale: float
    # For each fault: the survivors' CPU time, the time until the clients had caught up, and the
    # changes of the leader.
    faults: dict[str, dict[str, float]] = field(default_factory=dict)
    losses: dict[str, dict[str, int]] = field(default_factory=dict)
    failures: list[str] = field(default_factory=list)
    finished: bool = False


def say(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


class Storm:
    def __init__(self, cluster: Cluster, size: Size, report: Report) -> None:
        self.cluster, self.size, self.report = cluster, size, report
        self.holders: list[Holder] = []
        # The terms with a leader that are accounted for.
        self.terms = 1

    def each(self, step: Callable[[Holder], object]) -> None:
        for holder in self.holders:
            step(holder)

    def prepare(self, commands: dict[str, list[str]]) -> None:
        cluster, size, begun = self.cluster, self.size, time.monotonic()
        if not size.flags:
            cluster.members.disks = cluster.members.directory / "disks"
            cluster.cleanups.callback(shutil.rmtree, cluster.members.disks, ignore_errors=True)
            cluster.cleanups.callback(cluster.members.stop)
        if isinstance(cluster.members, Members):
            cluster.members.flags = list(size.flags)
        for protocol in commands.keys() & {"zookeeper", "redis"}:
            cluster.listen_for(protocol)
        cluster.start()
        keys = (f"filler/{number:07}" for number in range(size.of(KEYS)))
        cluster.load("kv/txn", map(txn, chunks(keys, TXN_KEYS)), 8)
        say(f"  {time.monotonic() - begun:3.0f} s: {size.of(KEYS)} keys")
        for client, command in commands.items():
            rest = (
                [str(size.ttl_s), *cluster.addresses[client]] if client in cluster.addresses else []
            )
            self.holders.append(OTHERS.get(client, Holder)(client, command + rest, cluster))
        self.each(lambda one: one.hold(size.of(size.locks), size.of(WATCHES), size.ttl_s))
        say(f"  {time.monotonic() - begun:3.0f} s: {size.of(size.locks)} locks, and the watches")
        writes = (put(f"busy/{number % 1000}") for number in range(size.of(WRITES)))
        cluster.load("kv/put", writes, size.of(200))
        say(f"  {time.monotonic() - begun:3.0f} s: {size.of(WRITES)} writes")
        self.judge("the set-up", changes_needed=0)

    def fault(self, title: str, member: int, how: signal.Signals, seconds: float) -> None:
        """Takes a member away for at least this long, and until the clients have caught up."""
        cluster = self.cluster
        did_lead = member == cluster.leader()
        cluster.serving.remove(member)
        begun, cpu_before = time.monotonic(), cluster.cpu_seconds()
        cluster.strike(member, how)
        # The other watches stay quiet until the end.
        self.each(lambda one: one.write(one.watches[::10]))
        self.each(lambda one: one.rob())
        self.each(lambda one: one.catch_up())
        caught_up = time.monotonic() - begun
        time.sleep(max(seconds - caught_up, 0))
        cpu = cluster.cpu_seconds() - cpu_before
        cluster.revive(member)
        changes = self.judge(title, changes_needed=int(did_lead))
        self.report.faults[title] = {
            "survivors_cpu_s": round(cpu, 2),
            "caught_up_s": round(caught_up, 2),
            "leader_changes": changes,
        }
        say(
            f"  {title}: caught up after {caught_up:.1f} s; the survivors used {cpu:.2f} s of CPU "
            f"time in {max(seconds, caught_up):.0f} s; leader changes: {changes}"
        )

    def judge(self, title: str, changes_needed: int) -> int:
        """Notes the harm since the last call, and returns how often the leader has changed."""
        self.cluster.leader()
        terms, self.terms = self.terms, len(self.cluster.leaders)
        if (changes := self.terms - terms) > changes_needed:
            self.report.failures.append(f"{title}: {changes} leader changes, not {changes_needed}")
        for holder in self.holders:
            before, now = self.report.losses.get(holder.client, {}), holder.losses()
            self.report.losses[holder.client] = now
            self.report.failures += [
                f"{title}: {holder.client}: {kind} is {count}"
                for kind, count in now.items()
                if abs(count) > abs(before.get(kind, 0))
            ]
        return changes

    def rage(self, kills: int) -> None:
        # A lease that isn't renewed after a fault runs out within this time.
        lease_s = self.size.ttl_s + 1
        # The quick storm waits out a lease only under the frozen leader.
        pause_s = 0 if self.size == QUICK else lease_s
        if kills:
            # etcd would hold a write that it has forwarded to the dead leader for 7 s.
            self.cluster.create_timeout_s = 0.25
            for kill in range(1, kills + 1):
                self.fault(f"kill {kill}", self.cluster.leader(), signal.SIGKILL, pause_s)
        else:
            self.fault("killed leader", self.cluster.leader(), signal.SIGKILL, pause_s)
            self.fault("frozen leader", self.cluster.leader(), signal.SIGSTOP, lease_s)
            for member in self.cluster.members.all:
                self.fault(f"restart of member {member + 1}", member, signal.SIGTERM, 0)
        begun = time.monotonic()
        self.each(lambda one: one.write(one.watches))
        self.each(lambda one: one.catch_up())
        time.sleep(max(begun + pause_s - time.monotonic(), 0))
        self.judge("the end", changes_needed=0)


def run(
    commands: dict[str, list[str]], size: Size, servers: str = "ringfence", kills: int = 0
) -> Report:
    report = Report(list(commands), size.scale)
    directory = builds.WORK / "runs" / f"storm-{'-'.join(commands)}-{size.scale:g}"
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    say(f"{', '.join(commands)} at scale {size.scale:g}; the logs are in {directory}")
    with ExitStack() as cleanups:
        storm = Storm(Cluster(directory, cleanups, servers), size, report)
        try:
            storm.prepare(commands)
            storm.rage(kills)
            report.finished = True
        except (Failed, BrokenPipeError) as error:
            report.failures.append(str(error))
    return report


def compare(small: Report, large: Report) -> None:
    for title in ("killed leader", "frozen leader"):
        if title in small.faults and title in large.faults:
            less, more = (one.faults[title]["survivors_cpu_s"] for one in (small, large))
            large.faults[title]["cpu_growth"] = growth = round(more / max(less, 0.01), 1)
            say(f"  {title}: {growth} times the CPU time of a tenth of the size")
            if growth > GROWTH_MAX:
                large.failures.append(f"{title}: the CPU time grew over {GROWTH_MAX} times")


def quick(clients: list[str]) -> None:
    """Runs the small storm as a test."""
    if failures := run({client: HOLDERS[client]() for client in clients}, QUICK).failures:
        raise Failed("".join(f"\n  {failure}" for failure in failures))


def positive(text: str) -> float:
    if not 0 < float(text) <= 10:
        raise argparse.ArgumentTypeError("give a number above 0, and at most 10")
    return float(text)


def main() -> None:
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    parser = argparse.ArgumentParser("scripts/torture --failover")
    parser.add_argument("--holder", choices=[*HOLDERS, "all"], default="all")
    parser.add_argument("--scale", type=positive, default=1, help="a share of the full size")
    parser.add_argument("--locks", type=int, default=LOCKS, help="the locks at full size")
    parser.add_argument("--servers", choices=SERVERS, default="ringfence")
    parser.add_argument("--json", action="store_true")
    kinds = parser.add_mutually_exclusive_group()
    kinds.add_argument("--compare", action="store_true", help="first run a tenth of the size")
    kinds.add_argument("--quick", action="store_true", help="CI's small storm, at its own scale")
    kinds.add_argument("--kills", type=int, default=0, help="only kill the leader, this often")
    options = parser.parse_args()
    if options.servers == "etcd" and (options.holder != "etcd" or not shutil.which("etcd")):
        parser.error("--servers etcd needs --holder etcd, and etcd on PATH")
    clients = LIBRARIES if options.holder == "all" else [options.holder]
    builds.WORK.mkdir(parents=True, exist_ok=True)
    try:
        commands = {client: HOLDERS[client]() for client in clients}
    except (Broken, Failed, Unavailable) as why:
        sys.exit(f"A holder can't be built: {why}")
    reports = []
    for holders in [commands] if options.quick else [{one: commands[one]} for one in clients]:
        if options.compare:
            tenth = Size(options.scale / 10, locks=options.locks)
            reports.append(run(holders, tenth, options.servers))
        size = QUICK if options.quick else Size(options.scale, locks=options.locks)
        reports.append(run(holders, size, options.servers, options.kills))
        if options.compare:
            compare(*reports[-2:])
    if options.json:
        print(json.dumps([asdict(report) for report in reports], indent=2))
    for report in reports:
        verdict = "FAILED: " + "; ".join(report.failures) if report.failures else "ok"
        say(f"{', '.join(report.holders)} at scale {report.scale:g}: {verdict}")
    sys.exit(any(report.failures for report in reports))


if __name__ == "__main__":
    main()
