"""`scripts/bench --setting`: measures members on one machine, in zones and in regions.

A third of the clients sit beside each member, and call only that one.
"""

from __future__ import annotations

import subprocess
from argparse import Namespace
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from . import turns
from .measuring import NoResult, run
from .rounds import medians
from .systems.as_etcd import RingfenceAsEtcd
from .systems.etcd import Etcd
from .systems.setting import SETTINGS
from .warm import WarmZooKeeper

CLIENTS = 63
KEYS = 100
WARMUP_S = 0.5
ZOOKEEPER_WARMUP_S, ZOOKEEPER_QUICK_WARMUP_S = 20, 5


@dataclass(frozen=True)
class Row:
    title: str
    workload: str
    # Independent arrivals a second. Without a rate, the clients run in tight loops.
    rate: int | None = None
    # The round trips and syncs that an operation needs on any of three voters.
    floor: tuple[int, int] = (0, 0)
    clients: int = CLIENTS
    value_bytes: int | None = None
    secure: bool = False
    own_client: bool = False


# The rates are so low that an arrival nearly always finds a free client. Large puts come last on
# their cluster, since they leave it with snapshots to write.
ROWS = {
    "put": Row("put", "put", rate=180, floor=(1, 1)),
    "lock": Row("lock and release", "lock", rate=120, floor=(2, 2)),
    "get": Row("fresh read", "get", rate=180, floor=(1, 0)),
    "handoff": Row("hand-offs, 9 clients", "handoff", clients=9),
    "puts": Row("puts", "put"),
    "large": Row("puts of 64 KiB, 15 clients", "put", clients=15, value_bytes=65_536),
    "tls": Row("put with TLS and logins", "put", rate=180, floor=(1, 1), secure=True),
    "tls-own": Row("puts with TLS and logins, own clients", "put", secure=True, own_client=True),
}
# The rounds of a row, and the seconds of each.
Timing = tuple[int, int]


def usual_rows(name: str) -> list[str]:
    """TLS and logins cost CPU time but no round trip, so they show best on one machine."""
    return [key for key, row in ROWS.items() if name == "machine" or not row.secure]


def measure(
    given: Namespace,
    name: str,
    keys: list[str],
    timings: tuple[Timing, Timing],
    shared: WarmZooKeeper | None = None,
) -> dict[str, Any]:
    """Returns one setting of the results' part `distance`."""
    setting, (latency, loops) = SETTINGS[name], timings
    found: dict[str, Any] = {
        "round_trip_ms": setting.measured_round_trip_ms(),
        "sync_ms": setting.measured_sync_ms(),
        "latency": latency,
        "loops": loops,
    }
    rows = {key: row for key, row in ROWS.items() if key in keys}
    measured: turns.Rounds = {}
    for secure in sorted({row.secure for row in rows.values()}):
        with ExitStack() as running:
            certs = certificates(given.programs, running) if secure else None
            systems: list[Any] = [RingfenceAsEtcd(given.programs, given.versus, setting, certs)]
            if "etcd" in given.names:
                systems.append(Etcd(None, given.versus, setting, certs))
            if "zookeeper" in given.names and not secure:
                warmup_s = ZOOKEEPER_QUICK_WARMUP_S if given.quick else ZOOKEEPER_WARMUP_S
                systems.append(shared or WarmZooKeeper(given.versus, warmup_s, setting))
                found["zookeeper_warmup_s"] = systems[-1].warmup_s
            running.enter_context(turns.running(reversed(systems)))
            if secure:
                for system in systems:
                    subprocess.run([*system.command("put"), "--enable-logins"], check=True)
            for key, row in rows.items():
                if row.secure == secure:
                    rounds, seconds = latency if row.rate else loops
                    sides = {one.name: partial(turn, one, row, seconds) for one in systems}
                    measured |= turns.take({key: sides}, rounds)
    return found | {"rows": medians(measured)}


def certificates(programs: Path, running: ExitStack) -> Path:
    certs = Path(running.enter_context(TemporaryDirectory()))
    tool = programs / "ringfence-cluster"
    subprocess.run([tool, "certs", certs], capture_output=True, check=True)
    return certs


def turn(system: Any, row: Row, seconds: int, number: int) -> turns.Figures:
    own = row.own_client and system.name == "ringfence"
    result: turns.Figures = run(
        system,
        row.workload,
        command=system.own_command(row.workload) if own else None,
        clients=row.clients,
        seconds=seconds,
        warmup=WARMUP_S,
        rate=row.rate,
        poisson_seed=number if row.rate else None,
        keys=KEYS,
        value_bytes=row.value_bytes,
        keep=True,
    )
    if not result["ops"]:
        raise NoResult(f"{system.name} {row.workload}: no operation succeeded")
    return result


def floor_ms(setting: dict[str, Any], row: Row) -> float:
    round_trips, syncs = row.floor
    return float(round_trips * setting["round_trip_ms"] + syncs * setting["sync_ms"])
