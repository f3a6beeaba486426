"""How long clients of the peers wait when the leader is killed or cut off, again and again. See scripts/failover, which builds what this runs."""

import argparse
import contextlib
import json
import statistics
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

from testbed import Failed, until

from .partition import OwnNetwork
from .systems import TITLES, Etcd, ZooKeeper
from .systems.common import end_in_order
from .systems.system import SystemInSetting

PEERS = {"etcd": Etcd, "zookeeper": ZooKeeper}
NODES = 3
# As in the example that does the same on Ringfence: before each time everything goes its way again, and then it is watched.
CALM_S, LOOK_S, BRIEF_LOOK_S = 2, 8, 4
# Clients get at least so long to find the next leader, however late it is elected.
RECONNECT_S = 3
KINDS = [("write_ms", "write"), ("grant_ms", "lock granted"), ("event_ms", "change seen")]


class Gone(Exception):
    """The clients have ended by themselves."""


class Clients:
    """The program whose clients write, take locks, and watch."""

    def __init__(self, versus, system):
        command = [versus / "ringfence-versus-failover", system.name, "--endpoints", system.endpoints]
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

    def end(self):
        with contextlib.suppress(BrokenPipeError):
            self.process.stdin.close()
        self.process.wait()


def leader(system):
    return until(f"{TITLES[system.name]} has a leader", system.leaders)[0]


@contextlib.contextmanager
def lost(system: SystemInSetting, member: int) -> Iterator[None]:
    """Cuts the member off if the system has its own network, or else kills it. Then brings it back."""
    if isinstance(system.setting, OwnNetwork):
        with system.setting.cut_off(system.servers, member):
            yield
        system.servers.until_caught_up(member)
    else:
        system.servers.stop(member)
        yield
        system.launch(member)


def one(system, clients, look_s):
    """Takes the leader away, and returns the clients' longest waits and the next leader."""
    led = leader(system)
    clients.say("clear")
    with lost(system, led):
        time.sleep(look_s - RECONNECT_S)
        until("another member leads", lambda: set(system.leaders()) - {led})
        time.sleep(RECONNECT_S)
        took = clients.told()
    return {"leader": f"n{led}", **took}, leader(system)


def measure(system, given):
    name = system.name
    system.tight = given.tight
    if given.partition:
        system.setting = OwnNetwork(NODES)
    settings = ", ".join(flag for flag in ("partition", "tight") if getattr(given, flag)) or "default"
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
                longest, leads = one(system, clients, BRIEF_LOOK_S if given.brief else LOOK_S)
                took.append(longest)
                told = {"system": name, "settings": settings, "time": number, **took[-1]}
                print(json.dumps(told) if given.json else line(number, took[-1]), flush=True)
        finally:
            clients.end()
    finally:
        system.stop()
    if not given.json:
        for key, what in KINDS:
            print(f"{TITLES[name]}, {settings} settings: longest without a {what}, ms: {spread([one[key] for one in took])}", flush=True)
        print(f"the leader changed {moved} times without a fault")


def line(number, one):
    longest = ", ".join(f"without a {what} {one[key]:7.1f} ms" for key, what in KINDS)
    return f"{number:>3}: node {one['leader']} led; longest {longest}"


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
    parser.add_argument("--partition", action="store_true")
    parser.add_argument("--json", action="store_true")
    parser.add_argument("--brief", action="store_true")
    given = parser.parse_args()
    end_in_order()
    names = given.peers.split(",")
    for name in names:
        if name not in PEERS:
            parser.error(f"{name} isn't known; peers are etcd and zookeeper")
    try:
        # ZooKeeper may have to fetch its jars, which it can't do in a network of its own.
        for system in [PEERS[name](None, given.versus) for name in names]:
            measure(system, given)
    except Failed as error:
        raise SystemExit(str(error))
    except Gone:
        raise SystemExit(f"the clients of {TITLES[system.name]} have ended; see above")


if __name__ == "__main__":
    main()
