"""Measures the interfaces that the command line selects. See scripts/bench."""

from __future__ import annotations

import argparse
import json
import sys
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from testbed import Failed
from workshop import Broken, Unavailable

from .. import parts, turns
from ..rounds import CLIENTS
from ..systems.as_etcd import RingfenceAsEtcd
from ..systems.common import HOME, end_in_order
from ..systems.etcd import Etcd
from ..systems.system import System
from . import catalogue, commands, report, servers
from .catalogue import INTERFACES, Interface, Row
from .driver import Driver

ROUNDS = 3
SECONDS = 0.5
QUICK_SECONDS = 0.1
QUICK_CLIENTS = 4
# Opens a row's connections and sessions before its first round.
WARMUP_S = 0.1


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/bench", add_help=False)
    parser.add_argument("--interfaces", nargs="?", const=",".join(INTERFACES))
    parser.add_argument("--rows", default="one,many,large")
    parser.add_argument("--clients", type=int)
    parser.add_argument("--rounds", type=int)
    parser.add_argument("--seconds", type=float)
    parser.add_argument("--quick", action="store_true")
    parser.add_argument("--json", type=Path, default=HOME / "interfaces.json")
    parser.add_argument("--from", dest="file", type=Path)
    parser.add_argument("--built-by")
    given = parser.parse_args(sys.argv[2:])
    given.programs = Path(sys.argv[1])
    given.rounds = given.rounds or (1 if given.quick else ROUNDS)
    given.seconds = given.seconds or (QUICK_SECONDS if given.quick else SECONDS)
    given.interfaces = given.interfaces.split(",")
    if not set(given.interfaces) <= set(INTERFACES):
        parser.error(f"interfaces are {', '.join(INTERFACES)}")
    rows = catalogue.rows(given.clients or (QUICK_CLIENTS if given.quick else CLIENTS))
    words = set(given.rows.split(","))
    selectors = {name: {name, *name.split(":")} for name in rows}
    if not words <= set().union(*selectors.values()):
        parser.error(f"rows are {', '.join(rows)}; either half of a name selects several")
    given.rows = {name: row for name, row in rows.items() if words & selectors[name]}
    return given


def systems_of(interface: Interface, programs: Path) -> list[System]:
    no_rust_clients = Path()
    if interface.peer == "redis":
        redis = servers.Redis(commands.redis_server())
        return [servers.RingfenceAsRedis(programs, no_rust_clients), redis]
    return [RingfenceAsEtcd(programs, no_rust_clients), Etcd(programs, no_rust_clients)]


def turn(driver: Driver, row: Row, seconds: float, round_number: int) -> turns.Figures:
    # A long queue takes seconds to form, and so gets no warm-up.
    if round_number == 1 and (row.workload != "handoff" or row.callers == 1):
        driver.run(row, WARMUP_S)
    return driver.run(row, seconds)


def measure_rows(
    interface: Interface, drivers: dict[str, Driver], given: argparse.Namespace
) -> parts.Results:
    """Measures the rows with few keys first, because the state only grows."""
    found: turns.Rounds = {}
    for keys in sorted({row.keys for row in given.rows.values()}):
        for driver in drivers.values():
            servers.fill(driver.system, keys)
        cases = {
            name: {
                side: partial(turn, driver, row, given.seconds)
                for side, driver in drivers.items()
                if side == "ringfence" or name not in interface.peer_lacks
            }
            for name, row in given.rows.items()
            if row.keys == keys and name not in interface.lacks
        }
        found |= turns.take(cases, given.rounds)
    notes = {**interface.lacks, **interface.peer_lacks}
    return {
        str(row): {"sides": found.get(name, {}), "note": notes.get(name, "")}
        for name, row in given.rows.items()
    }


def measure(name: str, given: argparse.Namespace, save: parts.Save) -> None:
    """Starts new servers, so that no interface finds another's sessions."""
    interface = INTERFACES[name]
    try:
        command = commands.of(name, given.programs)
        systems = systems_of(interface, given.programs)
    except Unavailable as why:
        raise parts.Skipped(why) from why
    except Broken as why:
        raise Failed(why) from why
    with turns.running(systems), ExitStack() as cleanups:
        drivers = {}
        for system in systems:
            endpoints = ",".join(servers.endpoints_of(system))
            driver = Driver([*command[system.name], endpoints], system, interface.settle_ms)
            cleanups.callback(driver.stop)
            drivers[system.name] = driver
            if interface.warmup_s and not given.quick:
                for workload in ("put", "lock", "watch"):
                    driver.run(Row(workload, CLIENTS), interface.warmup_s)
        found = measure_rows(interface, drivers, given)
    save({"versions": {one.name: one.version() for one in systems}, "interfaces": {name: found}})
    parts.require_all(found)


def main() -> None:
    given = arguments()
    if given.file:
        print(report.table(json.loads(given.file.read_text())))
        return
    end_in_order()
    found = parts.begun(given, [], given.seconds) | {"interfaces": {}}
    chosen = {name: partial(measure, name, given) for name in given.interfaces}
    succeeded = parts.measure(chosen, found, given.json)
    print(report.table(found))
    if not succeeded:
        raise SystemExit(f"A part has failed. The other figures are in {given.json}.")


main()
