"""How long clients of the peers wait when the leader is killed, again and again. See scripts/failover, which builds what this runs."""

import argparse
import contextlib
import json
import statistics
import subprocess
import time
from pathlib import Path

from testbed import Failed, until

from .systems import TITLES, Etcd, ZooKeeper
from .systems.common import end_in_order

PEERS = {"etcd": Etcd, "zookeeper": ZooKeeper}
NODES = 3
# As in the example that does the same on Ringfence: before each time everything goes its way again, and then it is watched.
CALM_S, LOOK_S, BRIEF_LOOK_S = 2, 8, 4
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


def one(system, clients, look_s):
    """Kills who leads, and gives the longest times without anything, and who leads then."""
    led = leader(system)
    clients.say("clear")
    system.servers.stop(led)
    time.sleep(look_s)
    took = clients.told()
    system.launch(led)
    return {"leader": f"n{led}", **took}, leader(system)


def measure(name, times, tight, versus, as_json, look_s):
    system = PEERS[name](None, versus)
    system.tight = tight
    settings = "tight" if tight else "default"
    took, moved = [], 0
    try:
        system.start(NODES)
        clients = Clients(versus, system)
        try:
            leads = None
            for number in range(1, times + 1):
                time.sleep(CALM_S)
                moved += leads not in (None, leader(system))
                longest, leads = one(system, clients, look_s)
                took.append(longest)
                told = {"system": name, "settings": settings, "time": number, **took[-1]}
                print(json.dumps(told) if as_json else line(number, took[-1]), flush=True)
        finally:
            clients.end()
    finally:
        system.stop()
    if not as_json:
        for key, what in KINDS:
            print(f"{TITLES[name]}, {settings} settings: longest without a {what}, ms: {spread([one[key] for one in took])}", flush=True)
        print(f"the leader changed {moved} times although it hadn't been killed")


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
    parser.add_argument("--json", action="store_true")
    parser.add_argument("--brief", action="store_true")
    given = parser.parse_args()
    end_in_order()
    for name in given.peers.split(","):
        if name not in PEERS:
            parser.error(f"{name} isn't known; peers are etcd and zookeeper")
        try:
            measure(name, given.times, given.tight, given.versus, given.json, BRIEF_LOOK_S if given.brief else LOOK_S)
        except Failed as error:
            raise SystemExit(str(error))
        except Gone:
            raise SystemExit(f"the clients of {TITLES[name]} have ended; see above")


if __name__ == "__main__":
    main()
