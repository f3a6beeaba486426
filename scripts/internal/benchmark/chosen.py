"""The parts that the options of `scripts/bench` choose, unless it makes a full run."""

from __future__ import annotations

import sys
from argparse import Namespace
from functools import partial

from . import curves, distance, java_client, last_release, parts, same_client, turns
from .parts import Part, Save
from .rounds import medians
from .systems import SYSTEMS
from .systems.system import System


def systems_of(given: Namespace) -> list[System]:
    return [SYSTEMS[name](given.programs, given.versus) for name in given.names]


def with_own_clients(given: Namespace, save: Save) -> None:
    """Finishes one case before the next, so all servers have done the same work in the first."""
    systems = systems_of(given)
    with turns.running(systems):
        for case in given.cases:
            found = turns.take(turns.of(systems, [case], given.seconds), given.rounds)
            save({"rounds": found, "workloads": medians(found), "settings": {"alternating": True}})


def with_etcds_client(given: Namespace, save: Save) -> None:
    save(same_client.measure(given, given.cases, given.seconds))


def with_java_client(given: Namespace, save: Save) -> None:
    run = java_client.measure(
        given.programs, given.versus, given.clients, given.rounds, given.seconds
    )
    save({"versions": run["versions"], "java_client": run})


def in_setting(name: str, given: Namespace, save: Save) -> None:
    rows = given.rows or distance.usual_rows(name)
    timing = (given.rounds, given.seconds)
    save({"distance": {name: distance.measure(given, name, rows, (timing, timing))}})


def growth(name: str, given: Namespace, save: Save) -> None:
    curve = curves.measure(name, given.names, given.programs, given.versus, given.minutes)
    save({"curves": {name: curve}})


def parts_of(given: Namespace) -> dict[str, Part]:
    if given.last_release:
        return {
            f"last-release-{name}": partial(last_release.measure, name, given)
            for name in given.names
        }
    if given.java_client:
        return {"java-client": partial(with_java_client, given)}
    if given.curves:
        return {f"growth-{name}": partial(growth, name, given) for name in given.curves}
    if given.setting:
        return {f"setting-{name}": partial(in_setting, name, given) for name in given.setting}
    if given.same_client:
        return {"same-client": partial(with_etcds_client, given)}
    return {"own-clients": partial(with_own_clients, given)}


def measure(given: Namespace) -> bool:
    """Measures the parts into the file `given.json`. Returns whether all of them succeeded."""
    # These two need no etcd, and save their versions themselves.
    systems = [] if given.java_client or given.last_release else systems_of(given)
    found = parts.begun(given, systems, given.seconds)
    print(f"A sync of this disk takes {found['machine']['sync_ms']:.2f} ms.", file=sys.stderr)
    if given.curves:
        # Curves have their own timing.
        del found["settings"]
    return parts.measure(parts_of(given), found, given.json)
