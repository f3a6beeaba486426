"""What the command line asks for. See scripts/bench."""

import argparse
import os
import sys
from pathlib import Path

from testbed import Failed

from . import (
    chosen,
    curves,
    distance,
    full_run,
    last_release,
    page,
    results,
    rounds,
    same_client,
    table,
    words,
)
from .publish import DOCUMENT, publish
from .systems import SYSTEMS
from .systems.common import HOME, end_in_order
from .systems.setting import SETTINGS

RESULTS, PAGE = HOME / "results.json", HOME / "page.html"


def names_of(known):
    def parse(text: str) -> list[str]:
        names = [name.strip().lower() for name in text.split(",")]
        if unknown := [name for name in names if name not in known]:
            raise argparse.ArgumentTypeError(f"{unknown[0]!r} isn't one of {', '.join(known)}")
        return names

    return parse


def choose_last_release(parser: argparse.ArgumentParser, given: argparse.Namespace) -> None:
    for other in ("setting", "same_client", "java_client", "curves", "publish"):
        if getattr(given, other):
            parser.error(f"--last-release can't be combined with --{other.replace('_', '-')}")
    given.released = Path(os.environ["RINGFENCE_LAST_RELEASE"]).resolve()
    given.workloads = given.workloads or last_release.WORKLOADS
    given.rounds = given.rounds or (1 if given.quick else last_release.PAIRS)
    given.seconds = given.seconds or last_release.SECONDS


def arguments():
    parser = argparse.ArgumentParser(prog="scripts/bench", add_help=False)
    parser.add_argument("--peers")
    parser.add_argument("--workloads")
    parser.add_argument("--setting", type=names_of(SETTINGS))
    parser.add_argument("--rows", type=names_of(distance.ROWS))
    parser.add_argument("--clients", type=int, default=rounds.CLIENTS)
    parser.add_argument("--rounds", type=int)
    parser.add_argument("--seconds", type=int)
    parser.add_argument("--quick", action="store_true")
    parser.add_argument("--same-client", action="store_true")
    parser.add_argument("--java-client", action="store_true")
    parser.add_argument("--last-release", action="store_true")
    parser.add_argument("--curves", nargs="?", const=",".join(curves.NAMES))
    parser.add_argument("--hours", type=float, default=1)
    parser.add_argument("--minutes", type=float)
    parser.add_argument("--from", dest="files", metavar="FILE,…")
    parser.add_argument("--json", type=Path, default=RESULTS)
    parser.add_argument("--page", type=Path, default=PAGE)
    parser.add_argument("--publish", action="store_true")
    parser.add_argument("--resume", action="store_true")
    parser.add_argument("--parts")
    parser.add_argument("--note")
    parser.add_argument("--built-by")
    given = parser.parse_args(sys.argv[3:])
    if given.java_client and (given.same_client or given.curves or given.workloads):
        parser.error("--java-client can't be combined with --same-client, --curves or --workloads")
    if given.setting and (given.java_client or given.same_client or given.curves or given.workloads or given.clients != rounds.CLIENTS):
        parser.error("--setting has its own workloads and clients; choose among them with --rows")
    if given.rows and not given.setting:
        parser.error("--rows needs --setting")
    if "tls-own" in (given.rows or []) and given.setting != ["machine"]:
        parser.error("tls-own needs --setting machine, because Ringfence's client would reach the leader without delay")
    if given.last_release and not given.files:
        choose_last_release(parser, given)
    given.programs, given.versus = Path(sys.argv[1]), Path(sys.argv[2])
    given.rounds = given.rounds or (1 if given.quick else 3)
    chooses = given.files or given.setting or given.peers or given.workloads or given.same_client or given.java_client or given.curves
    given.full = given.publish and not chooses and given.clients == rounds.CLIENTS
    if (given.resume or given.parts) and not given.full:
        parser.error("--resume and --parts need --publish, and no other option that chooses what to measure")
    prefixes = tuple(given.parts.split(",")) if given.parts else ()
    given.parts = [name for name in full_run.PARTS if name.startswith(prefixes)]
    if not all(prefix and any(name.startswith(prefix) for name in given.parts) for prefix in prefixes):
        parser.error(f"parts are {', '.join(full_run.PARTS)}")
    if not given.full:
        given.seconds = given.seconds or (3 if given.quick or given.setting else 10)
    given.peers = given.peers or "etcd,zookeeper"
    given.minutes = given.minutes or given.hours * 60
    if given.same_client:
        given.peers = "etcd"
    given.names = ["ringfence", *(peer for peer in given.peers.split(",") if peer != "none")]
    given.curves = given.curves.split(",") if given.curves else []
    unknown = [name for name in given.names if name not in SYSTEMS] + [name for name in given.curves if name not in curves.NAMES]
    if unknown:
        parser.error(f"not known: {', '.join(unknown)}; peers are etcd and zookeeper, or none; curves are {', '.join(curves.NAMES)}")
    usual = same_client.CASES if given.same_client else [rounds.Case.of(text, given.clients) for text in rounds.USUAL]
    try:
        given.cases = [rounds.Case.of(text, given.clients) for text in given.workloads.split(",")] if given.workloads else usual
    except ValueError as error:
        parser.error(str(error))
    return given


def main():
    given = arguments()
    end_in_order()
    succeeded = True
    try:
        if given.full:
            succeeded = full_run.measure(given)
        elif not given.files and not chosen.measure(given):
            raise Failed(f"A part has failed. The other figures are in {given.json}.")
    except Failed as error:
        raise SystemExit(str(error))
    everything = results.joined(given.files.split(",") if given.files else [given.json])
    if given.note is not None:
        everything["note"] = given.note
    if everything["workloads"]:
        print(table.workloads(everything["workloads"]))
    if everything["same_client"]:
        print("Both asked by etcd's client in Rust:\n" + table.workloads(everything["same_client"]["workloads"]))
    if everything["java_client"]:
        print(table.java_client(everything["java_client"]))
    if everything["distance"]:
        print(table.distance(everything["distance"]))
    if everything["curves"]:
        print(table.curves(everything["curves"]))
    if everything["last_release"]:
        print(table.releases(everything["last_release"]))
    print("\n" + table.targets(everything, only_measured=bool(given.setting or given.last_release)))
    given.page.parent.mkdir(parents=True, exist_ok=True)
    given.page.write_text(page.html(everything))
    print(f"\nThe page is {given.page}.", file=sys.stderr)
    if given.publish:
        publish(everything)
        print(f"Published in {DOCUMENT}.", file=sys.stderr)
    for line in words.missing(everything):
        print(f"Missing: {line}", file=sys.stderr)
    if not succeeded:
        raise SystemExit("Parts have failed. Add --resume to measure only what is missing.")


main()
