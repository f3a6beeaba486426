"""See `run`, which starts this program in namespaces of its own."""

from __future__ import annotations

import argparse
import logging
import signal
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import elections
import leases
import readers
import silence
import strain
from callers import IDLE
from clusters import HICCUPS, Cluster
from sweep import is_excused, strike, sweep
from testbed import Failed, output, same


@contextmanager
def configured(system: str, count: int = 3) -> Iterator[Cluster]:
    with tempfile.TemporaryDirectory() as home, ExitStack() as cleanups:
        try:
            yield Cluster(system, Path(home), cleanups, count)
        except Exception:
            for log in sorted(Path(home).glob("*.log")):
                print(log.name, *log.read_text().splitlines()[-30:], sep="\n")
            raise


def sample() -> None:
    """Doubled timeouts leave seconds between each hiccup and the end of the callers' patience."""
    with configured("ringfence") as cluster:
        cluster.servers.flags = ["--election-timeout-ms-min=900", "--election-timeout-ms-max=1000"]
        cluster.start()
        for hiccup in ("The leader pauses", "A follower pauses", "All pause"):
            failed = strike(cluster, hiccup, 1.1)
            same(hiccup, [it.error for it in failed if not is_excused(it)], [])
        failed = strike(cluster, "Packets are lost", 2.5)
        same("closed ZooKeeper connections", [it.error for it in failed if it.what == IDLE], [])
        same("wrong reasons", [it.error for it in failed if "stopping" in it.error], [])
        silence.check(cluster)
    with configured("ringfence", 1) as cluster:
        cluster.start()
        readers.check(cluster)


def main() -> None:
    parser = argparse.ArgumentParser(prog="tests/compat/hiccups/run")
    parser.add_argument("part", choices=["sweep", "leases", "elections", "strain", "sample"])
    parser.add_argument("systems", nargs="*", default=["ringfence"])
    parser.add_argument("--seconds", default="0.1,0.3,0.5,0.6,1,2,3,6")
    parser.add_argument("--only", default="")
    parser.add_argument("--times", type=int, default=1)
    parser.add_argument("--beside")
    options = parser.parse_args()
    known = strain.STRAINS if options.part == "strain" else HICCUPS
    hiccups = [name for name in known if options.only.lower() in name.lower()]
    if not hiccups or not {*options.systems} <= {"ringfence", "etcd", "zookeeper"}:
        parser.error(f"the systems are ringfence, etcd and zookeeper; the hiccups {[*known]}")
    if output("ip", "link", "show", "up").strip():
        parser.error("this program changes the firewall, so it needs a new network namespace")
    output("ip", "link", "set", "lo", "up", "mtu", "1500")
    if options.part == "sample":
        sample()
    elif options.part == "leases":
        with configured("ringfence") as cluster:
            cluster.start()
            leases.measure(cluster, options.times)
    elif options.part == "elections":
        with configured("ringfence") as cluster:
            cluster.programs[0] = options.beside or cluster.programs[0]
            cluster.start()
            failures = elections.measure(cluster, options.times)
            if failures and not options.beside:
                raise Failed("a call at a member of the majority failed")
    elif options.part == "strain":
        for name in hiccups:
            with configured("ringfence") as cluster:
                strain.measure(cluster, name, options.times)
    else:
        lengths = [float(seconds) for seconds in options.seconds.split(",")]
        for system in options.systems:
            with configured(system) as cluster:
                cluster.mount_disks()
                cluster.start()
                if not sweep(cluster, hiccups, lengths, options.times) and system == "ringfence":
                    raise Failed("a caller failed in a hiccup that the guarantee covers")


if __name__ == "__main__":
    logging.disable()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped"))
    try:
        main()
    except Failed as failure:
        sys.exit(f"failed: {failure}")
