"""How long etcd's and ZooKeeper's clients wait when the leader is killed, frozen or cut off.

etcd's client also calls Ringfence. See scripts/failover, which builds what this runs.
"""

import argparse
import contextlib
import json
import os
import signal
import statistics
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

from testbed import Failed, until

from .failover_report import SAME_CLIENT
from .partition import OwnNetwork
from .systems import TITLES, Etcd, ZooKeeper
from .systems.as_etcd import RingfenceAsEtcd
from .systems.common import end_in_order
from .systems.system import SystemInSetting

PEERS = {"ringfence": RingfenceAsEtcd, "etcd": Etcd, "zookeeper": ZooKeeper}
NODES = 3
# As in the example that does the same on Ringfence: before each time everything goes its way again, and then it is watched.
CALM_S, LOOK_S, BRIEF_LOOK_S = 2, 8, 4
# Clients get at least so long to find the next leader, however late it is elected.
RECONNECT_S = 3
KINDS = [("write_ms", "write"), ("grant_ms", "lock granted"), ("event_ms", "change seen"), ("plain_ms", "plain write")]
# A plain writer whose last success is older still waits for a call.
IDLE_MS_MAX = 500


class Gone(Exception):
    """The clients have ended by themselves."""


class Clients:
    """The program whose clients write, take locks, and watch."""

    def __init__(self, versus, system):
        client = "zookeeper" if system.name == "zookeeper" else "etcd"
        command = [versus / "ringfence-versus-failover", client, "--endpoints", system.endpoints]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        self.process = subprocess.Popen(command, **pipes)

    def say(self, word):
        try:
            print(word, file=self.process.stdin, flush=True)
        except BrokenPipeError:
            raise Gone from None

    def told(self):
        self.say("tell")
        line = self.process.stdout.readline()
        if not line:
            raise Gone
        return json.loads(line)

    def figures(self, lost_member: int) -> dict[str, float] | None:
        """Returns None while a plain writer at another member waits, because its call may yet fail."""
        told = self.told()
        writers = [one for member, one in enumerate(told.pop("plain", [])) if member != lost_member]
        if any(one["idle_ms"] > IDLE_MS_MAX for one in writers):
            return None
        if writers:
            told["plain_ms"] = max(one["gap_ms"] for one in writers)
            told["failed_calls"] = sum(one["failed_calls"] for one in writers)
        return told

    def end(self):
        with contextlib.suppress(BrokenPipeError):
            self.process.stdin.close()
        self.process.wait()


def leader(system):
    return until(f"{TITLES[system.name]} has a leader", system.leaders)[0]


@contextlib.contextmanager
def lost(system: SystemInSetting, member: int, freezes: bool) -> Iterator[None]:
    """Freezes or kills the member, or cuts it off if the system has its own network. Then brings it back."""
    if freezes:
        system.servers.processes[member].send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            system.servers.processes[member].send_signal(signal.SIGCONT)
        system.servers.until_caught_up(member)
    elif isinstance(system.setting, OwnNetwork):
        with system.setting.cut_off(system.servers, member):
            yield
        system.servers.until_caught_up(member)
    else:
        system.servers.stop(member)
        yield
        system.launch(member)


def one(system: SystemInSetting, clients: Clients, look_s: float, freezes: bool) -> tuple[dict[str, object], int]:
    """Takes the leader away, and returns the clients' longest waits and the next leader."""
    led = leader(system)
    clients.say("clear")
    with lost(system, led, freezes):
        time.sleep(look_s - RECONNECT_S)
        until("another member leads", lambda: set(system.leaders()) - {led})
        time.sleep(RECONNECT_S)
        took = until("the plain writers go on", lambda: clients.figures(led))
    return {"leader": f"n{led}", **took}, leader(system)


def takeover(system: SystemInSetting, clients: Clients) -> tuple[dict[str, object], int]:
    """Kills the leader as a lock's holder dies, and returns the waiter's delay and the next leader."""
    led = leader(system)
    clients.say("hold")
    clients.process.stdout.readline()
    with lost(system, led, freezes=False):
        until("the waiter has the lock", lambda: "takeover_ms" in clients.told())
    return {"leader": f"n{led}", "takeover_ms": clients.told()["takeover_ms"]}, leader(system)


def measure(system, given):
    name = system.name
    system.tight = given.tight
    if given.partition:
        system.setting = OwnNetwork(NODES)
    settings = ", ".join(flag for flag in ("partition", "frozen", "holder", "tight") if getattr(given, flag)) or "default"
    if name == "ringfence":
        settings += f", {SAME_CLIENT}"
    took, moved = [], 0
    try:
        system.start(NODES)
        clients = Clients(given.versus, system)
        try:
            # The program answers once its clients have connected. It would miss an earlier fault.
            clients.told()
            leads = None
            for number in range(1, given.times + 1):
                time.sleep(CALM_S)
                moved += leads not in (None, leader(system))
                look_s = BRIEF_LOOK_S if given.brief else LOOK_S
                longest, leads = takeover(system, clients) if given.holder else one(system, clients, look_s, given.frozen)
                took.append(longest)
                told = {"system": name, "settings": settings, "time": number, **took[-1]}
                print(json.dumps(told) if given.json else line(number, took[-1]), flush=True)
        finally:
            clients.end()
    finally:
        system.stop()
    if given.holder and not given.json:
        late = spread([one["takeover_ms"] for one in took])
        print(f"{TITLES[name]}, {settings}: from the TTL's end to the waiter's grant, ms: {late}", flush=True)
    elif not given.json:
        for key, what in KINDS:
            if key in took[0]:
                print(f"{TITLES[name]}, {settings}: longest without a {what}, ms: {spread([one[key] for one in took])}", flush=True)
        print(f"failed calls: {sum(one['failed_calls'] for one in took)}")
        print(f"the leader changed {moved} times without a fault")


def line(number, one):
    if "takeover_ms" in one:
        return f"{number:>3}: node {one['leader']} led; the waiter got the lock {one['takeover_ms']:7.1f} ms after the TTL"
    longest = ", ".join(f"without a {what} {one[key]:7.1f} ms" for key, what in KINDS if key in one)
    return f"{number:>3}: node {one['leader']} led; longest {longest}; {one['failed_calls']} calls failed"


def spread(times):
    times = sorted(times)
    nine_tenths = times[max(0, -(-len(times) * 9 // 10) - 1)]
    return f"least {times[0]:.1f}, p50 {statistics.median(times):.1f}, p90 {nine_tenths:.1f}, most {times[-1]:.1f}"


def main():
    parser = argparse.ArgumentParser(prog="scripts/failover", add_help=False)
    parser.add_argument("versus", type=Path)
    parser.add_argument("--peers", required=True)
    parser.add_argument("--times", type=int, required=True)
    parser.add_argument("--tight", action="store_true")
    way = parser.add_mutually_exclusive_group()
    way.add_argument("--partition", action="store_true")
    way.add_argument("--freeze", action="store_true", dest="frozen")
    way.add_argument("--holder", action="store_true")
    parser.add_argument("--json", action="store_true")
    parser.add_argument("--brief", action="store_true")
    given = parser.parse_args()
    end_in_order()
    names = given.peers.split(",")
    for name in names:
        if name not in PEERS:
            parser.error(f"{name} isn't known; peers are etcd and zookeeper")
    programs = Path(os.environ["RINGFENCED"]).parent
    try:
        # ZooKeeper may have to fetch its jars, which it can't do in a network of its own.
        for system in [PEERS[name](programs, given.versus) for name in names]:
            measure(system, given)
    except Failed as error:
        raise SystemExit(str(error))
    except Gone:
        raise SystemExit(f"the clients of {TITLES[system.name]} have ended; see above")


if __name__ == "__main__":
    main()
