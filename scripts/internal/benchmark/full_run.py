"""`scripts/bench --publish`: measures everything on the published page, in about 40 minutes.

The run saves its results after each part. A part that fails is listed on the page, and `--resume`
measures it again.
"""

from __future__ import annotations

import hashlib
import json
import os
import shutil
import signal
import subprocess
import sys
from argparse import Namespace
from collections.abc import Callable
from dataclasses import replace
from functools import partial

from . import (
    curves,
    distance,
    java_client,
    leases,
    parts,
    repeats,
    results,
    same_client,
    storm,
    turns,
)
from .parts import Results, Save, Skipped
from .rounds import Case, medians
from .systems import SYSTEMS
from .systems.common import HOME
from .systems.system import System
from .warm import SharedZooKeeper

ROUND_S, WARMUP_S = 5, 0.5
# At 180 puts a second, such a round has enough samples for a p99.
LATENCY_ROUND_S = 7
SAME_CLIENT = ["put", "get", "lock", "handoff", "watch"]
OWN_CLIENTS = ["put"]
SETTING_ROWS = {"machine": ["put", "large"], "zones": ["put"], "regions": ["put"]}
ZOOKEEPER_WARMUP_S = 40
GROWTH_S, GROWTH_WARMUP_S = 2, 1
# Every session is renewed twice in this time.
HOLD_S = 7
# etcd needs minutes to fill the last size of these curves.
SHORTENED = ("keys", "sessions")
FAILOVERS = 5
# Uncounted points with the usual load, which warm up ZooKeeper's JVMs before a curve.
ZOOKEEPER_WARMUP_SIZES = {"clients": [64] * 3, "values": [256] * 3}
# The longest part takes five minutes. One that hangs is stopped, so that the others still run.
PART_S_MAX = 8 * 60


def all_systems(given: Namespace) -> list[System]:
    return [system(given.programs, given.versus) for system in SYSTEMS.values()]


def in_setting(name: str, given: Namespace) -> Results:
    latency, loops = ((given.rounds, given.seconds or one) for one in (LATENCY_ROUND_S, ROUND_S))
    rows = SETTING_ROWS[name]
    shared = given.zookeeper if name == "machine" else None
    return {"distance": {name: distance.measure(given, name, rows, (latency, loops), shared)}}


def with_etcds_client(given: Namespace) -> Results:
    cases = [Case.of(text, given.clients) for text in SAME_CLIENT]
    return same_client.measure(given, cases, given.seconds or ROUND_S, WARMUP_S)


def with_etcds_client_again(name: str, given: Namespace) -> Results:
    cases = [Case.of(text, given.clients) for text in SAME_CLIENT]
    return repeats.measure(name, given, cases, (given.seconds or ROUND_S, WARMUP_S))


def with_java_client(given: Namespace) -> Results:
    seconds = given.seconds or ROUND_S
    run = java_client.measure(
        given.programs, given.versus, given.clients, given.rounds, seconds, given.zookeeper
    )
    return {"java_client": run}


def with_own_clients(given: Namespace) -> Results:
    systems = [given.zookeeper if one.name == "zookeeper" else one for one in all_systems(given)]
    cases = [Case.of(text, given.clients) for text in OWN_CLIENTS]
    seconds = given.seconds or ROUND_S
    with turns.running(systems):
        found = turns.take(turns.of(systems, cases, seconds, WARMUP_S), given.rounds)
    return {"workloads": medians(found)}


def output_of(command: list[str], given: Namespace) -> tuple[str, int]:
    """Runs a measuring script on the given programs, and returns its output and exit code."""
    environment = os.environ | {
        "RINGFENCE_BINARIES": str(given.programs),
        "RINGFENCED": str(given.programs / "ringfenced"),
        # All systems keep their data on the same disk.
        "TMPDIR": str(HOME.resolve()),
    }
    with subprocess.Popen(
        [*command, "--json"],
        env=environment,
        stdout=subprocess.PIPE,
        text=True,
        start_new_session=True,
    ) as process:
        try:
            return process.communicate()[0], process.returncode
        except BaseException:
            os.killpg(process.pid, signal.SIGTERM)
            raise


def failover(system: str, flags: list[str], given: Namespace, same_client: bool = False) -> Results:
    """With `same_client`, etcd's client calls Ringfence."""
    if "--partition" in flags and os.geteuid() != 0:
        raise Skipped("cutting off a leader needs root")
    times = str(1 if given.quick else FAILOVERS)
    command = ["scripts/failover", times]
    if same_client or system != "ringfence":
        command = [sys.executable, "-m", "benchmark.failover", str(given.versus)]
        command += ["--peers", system, "--times", times]
    output, code = output_of([*command, "--brief", *flags], given)
    if code:
        raise RuntimeError(f"the measurement exited with {code}")
    lines = [json.loads(line) for line in output.splitlines()]
    keys = [key for key in lines[0] if key.endswith("_ms") or key == "failed_calls"]
    waits = [{key: line[key] for key in keys} for line in lines]
    return {"failover": {f"{system}, {lines[0]['settings']}": waits}}


def at_scale(run: str, given: Namespace) -> Results:
    if not shutil.which("go"):
        raise Skipped("the client needs Go")
    output, _ = output_of(storm.command(run, given.quick), given)
    return {"storm": {run: storm.figures(output)}}


def growth(name: str, given: Namespace) -> Results:
    """Measures a curve's first point and a large one. A quick run ends one size earlier."""
    curve = curves.CURVES[name]
    ends = [curve.sizes[0], curve.sizes[-1 - given.quick - (name in SHORTENED)]]
    timing = {"seconds": given.seconds or GROWTH_S, "warmup": GROWTH_WARMUP_S}
    others = timing | curve.others | ({"seconds": HOLD_S} if name == "sessions" else {})
    systems = {}
    for system in curve.systems:
        warmup = ZOOKEEPER_WARMUP_SIZES[name] if system == "zookeeper" and not given.quick else []
        short = replace(curve, sizes=warmup + ends, others=others)
        systems[system] = curves.points(short, system, given.programs, given.versus)[-2:]
    about = {"title": curve.title, "axis": curve.axis, "workloads": curve.workloads}
    return {"curves": {name: {**about, "systems": systems}}}


# The most important parts come first. The repeats stand far apart, to meet the machine at
# different times.
USUAL: dict[str, Callable[[Namespace], Results]] = {
    "same-client": with_etcds_client,
    "leases": leases.measure,
    "failover-ringfence": partial(failover, "ringfence", []),
    "failover-etcd": partial(failover, "etcd", []),
    "failover-tight-etcd": partial(failover, "etcd", ["--tight"]),
    "failover-partition": partial(failover, "ringfence", ["--partition"]),
    "failover-cut-etcd": partial(failover, "etcd", ["--partition"]),
    "failover-cut-tight-etcd": partial(failover, "etcd", ["--partition", "--tight"]),
    "failover-cut-tight-ringfence": partial(failover, "ringfence", ["--partition", "--tight"]),
    "failover-frozen-ringfence": partial(failover, "ringfence", ["--freeze"]),
    "failover-frozen-etcd": partial(failover, "etcd", ["--freeze"]),
    "failover-frozen-tight-etcd": partial(failover, "etcd", ["--freeze", "--tight"]),
    **{
        f"failover{fault}{tuning}-same-client": partial(
            failover, "ringfence", [*flags, *tight], same_client=True
        )
        for fault, flags in (("", []), ("-cut", ["--partition"]), ("-frozen", ["--freeze"]))
        for tuning, tight in (("", []), ("-tight", ["--tight"]))
    },
    "failover-holder-ringfence": partial(failover, "ringfence", ["--holder"]),
    "failover-holder-etcd": partial(failover, "etcd", ["--holder"]),
    "repeat-second": partial(with_etcds_client_again, "second"),
    "java-client": with_java_client,
    "own-clients": with_own_clients,
    **{f"setting-{name}": partial(in_setting, name) for name in ("machine", "regions")},
    "failover-zookeeper": partial(failover, "zookeeper", []),
    "failover-cut-zookeeper": partial(failover, "zookeeper", ["--partition"]),
    "failover-tight-zookeeper": partial(failover, "zookeeper", ["--tight"]),
    "failover-cut-tight-zookeeper": partial(failover, "zookeeper", ["--partition", "--tight"]),
    "failover-frozen-zookeeper": partial(failover, "zookeeper", ["--freeze"]),
    "failover-frozen-tight-zookeeper": partial(failover, "zookeeper", ["--freeze", "--tight"]),
    "storm-ringfence": partial(at_scale, "ringfence"),
    "repeat-third": partial(with_etcds_client_again, "third"),
}
# Only `--parts` runs the others.
PARTS: dict[str, Callable[[Namespace], Results]] = {
    **USUAL,
    "setting-zones": partial(in_setting, "zones"),
    "failover-stop": partial(failover, "ringfence", ["--stop"]),
    "failover-tight-ringfence": partial(failover, "ringfence", ["--tight"]),
    # On two cores, etcd's leases expire during the set-up.
    "storm-etcd": partial(at_scale, "etcd"),
    "storm-large": partial(at_scale, "large"),
    **{f"growth-{name}": partial(growth, name) for name in curves.CURVES if name != "work"},
}
SHARE_ZOOKEEPER = ("java-client", "own-clients", "setting-machine")


def measure(given: Namespace) -> bool:
    """Measures the parts into the file `given.json`. Returns whether all of them succeeded."""
    # The page states one number of workers, and `scripts/torture` would choose another.
    os.environ["RINGFENCE_THREADS"] = str(parts.threads())
    warmup_s = distance.ZOOKEEPER_QUICK_WARMUP_S if given.quick else ZOOKEEPER_WARMUP_S
    given.zookeeper = SharedZooKeeper(given.versus, warmup_s)
    found = resumed(given) if given.resume else begun(given)
    if given.note is not None:
        found["note"] = given.note
    names = given.parts or [name for name in PARTS if name in found["run"]["missing"]]
    signal.signal(signal.SIGALRM, time_out)
    try:
        return parts.measure(
            {name: partial(part, name, given) for name in names}, found, given.json
        )
    finally:
        given.zookeeper.end()


def part(name: str, given: Namespace, save: Save) -> None:
    """Measures a part within its time limit. The page needs every case of it."""
    if name not in SHARE_ZOOKEEPER:
        given.zookeeper.end()
    signal.alarm(max(PART_S_MAX, PART_S_MAX * (given.seconds or ROUND_S) * given.rounds // 15))
    try:
        measured = PARTS[name](given)
    except Exception:
        given.zookeeper.end()
        raise
    finally:
        signal.alarm(0)
    save(measured)
    parts.require_all(measured)


def time_out(*_: object) -> None:
    # Not `TimeoutError`: the health checks catch every `OSError`.
    raise RuntimeError("it took too long")


def begun(given: Namespace) -> Results:
    return parts.begun(given, all_systems(given), given.seconds or ROUND_S) | {
        "run": {
            "server_sha256": hashlib.sha256(
                (given.programs / "ringfenced").read_bytes()
            ).hexdigest(),
            "growth_s": given.seconds or GROWTH_S,
            "hold_s": HOLD_S,
            "zookeeper_warmup_s": given.zookeeper.warmup_s,
            "quick": given.quick,
            "missing": dict.fromkeys(USUAL, "not measured"),
            "took_s": {},
        },
    }


def resumed(given: Namespace) -> Results:
    """Returns the saved run. Refuses one that had another server, peer, machine or settings."""

    def identity(of: Results) -> Results:
        machine = {
            key: of["machine"][key] for key in ("processor", "cores", "memory_gib", "system")
        }
        run = {key: of["run"][key] for key in ("server_sha256", "quick")}
        return {**machine, **run, **of["versions"], **of["settings"]}

    saved: Results = results.read(given.json) if given.json.exists() else {}
    if not saved.get("run", {}).get("server_sha256"):
        raise SystemExit(f"{given.json} holds no run of --publish to resume.")
    before, now = identity(saved), identity(begun(given))
    if changed := [f"{key} was {before[key]}" for key in before if before[key] != now.get(key)]:
        raise SystemExit(f"{given.json} is another run: {', '.join(changed)}.")
    return saved
