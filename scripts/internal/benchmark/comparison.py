"""The tables of the document. Systems stand side by side."""

from collections.abc import Iterator
from itertools import product

from . import spread
from .charts import number
from .client_targets import multiple
from .curves import STEADY, STEADY_RATE
from .pictures import FIGURES, OPS, P99
from .rounds import CLIENTS
from .systems import TITLES

DOES = {
    "put": "write a key",
    "get": "read a key, linearizably",
    "stale-get": "read a key, perhaps stale",
    "mixed": "four linearizable reads for each write",
    "lock": "take and release an uncontended lock",
    "handoff": "take and release one contended lock",
    "semaphore": "the same with half as many permits as clients",
    "elect": "win one contended election, and resign",
    "watch": "see each change of all keys",
    "renew": "renew a session",
}
UNITS = {
    spread.RATE: "operations a second",
    spread.P50: "p50, ms",
    spread.P99: "p99, ms",
    spread.CPU: "CPU µs per operation",
    spread.MEMORY: "memory, MiB",
}


def summary(results: dict) -> tuple[list[str], list[list[str]]]:
    """Returns the head and rows of the table of Ringfence's figures divided by each peer's."""
    head, columns = ["Workload"], []
    for part, peer in [("same_client", "etcd"), ("several_workers", "etcd"), ("java_client", "zookeeper")]:
        if run := results[part]:
            workers = f", Ringfence with {run['workers']} workers" if "workers" in run else ""
            head.append(f"{TITLES[peer]} {run['versions'][peer]}{workers}")
            columns.append([ratio(run["workloads"].get(name, {}), peer) for name in DOES])
    labels = [f"`{name}`: {does}" for name, does in DOES.items()]
    rows = [list(row) for row in zip(labels, *columns, strict=True)]
    return head, [row for row in rows if set(row[1:]) - {"–"}]


def ratio(systems: dict, peer: str) -> str:
    texts = []
    for key in (spread.RATE, spread.CPU):
        if (found := multiple(systems, peer, key)) is not None:
            is_tie = spread.ties(systems["ringfence"], systems[peer], key)
            texts.append("tie" if is_tie else f"{found:.{1 if found >= 1 else 2}f}×")
    return " / ".join(texts) or "–"


def side_by_side(cases: dict, keys: list[str]) -> tuple[list[str], list[list[str]]]:
    """Returns the head and rows of a table with a row for each case and known figure."""
    systems = [name for name in TITLES if any(name in measured for measured in cases.values())]
    rows = []
    for title, measured in cases.items():
        each = {key: spread.cells([measured.get(name, {}) for name in systems], key) for key in keys}
        known = [key for key in keys if set(each[key]) != {spread.ABSENT}]
        rows += [[title if key == known[0] else "", UNITS[key], *each[key]] for key in known]
    return ["Workload", "Figure", *(TITLES[name] for name in systems)], rows


def growth(curves: dict) -> tuple[list[str], list[list[str]]]:
    """Returns the head and rows of a table with each curve's first and last point."""
    # `others` shows growth over time.
    curves = {name: curve for name, curve in curves.items() if name not in ("work", STEADY)}
    systems = [name for name in TITLES if any(name in curve["systems"] for curve in curves.values())]
    rows = []
    for name, curve in curves.items():
        sizes = [point["size"] for point in next(iter(curve["systems"].values()))]
        grows = f"{number(sizes[0])} → {number(sizes[-1])} {curve['axis']}"
        figures = [figure for figure in FIGURES.get(name, [OPS]) if figure != P99]
        for workload, (_, words, key) in product(curve["workloads"], figures):
            points = [curve["systems"].get(system) for system in systems]
            first, last = (
                [spread.cells([one[end][workload] if one else {}], key)[0] for one in points] for end in (0, -1)
            )
            ends = ["–" if low == high == "–" else f"{low} → {high}" for low, high in zip(first, last, strict=True)]
            rows.append([grows, f"`{workload}`: {words}", *ends])
            grows = ""
    return ["Size", "Figure", *(TITLES[system] for system in systems)], rows


def others(results: dict) -> Iterator[list[str]]:
    """What was measured of Ringfence alone."""
    if looks := results["curves"].get(STEADY, {}).get("looks"):
        halfway, end = looks[len(looks) // 2], looks[-1]
        minutes = " and ".join(str(round(look["at_s"] / 60)) for look in (halfway, end))
        for what, key in [("memory", "resident_mib"), ("disk", "disk_mib")]:
            yield [f"{STEADY_RATE} puts a second: {what} after {minutes} minutes", f"{number(halfway[key])} and {number(end[key])} MiB"]
    for found in results["undisturbed"].values():
        yield [f"{found['minutes']} minutes in which {CLIENTS} clients write and {CLIENTS} take locks: elections", str(found["elections"])]
    storm = results["overload"].get("expiry-storm")
    if storm:
        worst = max(value for figure, value in storm.items() if figure.endswith("_p99_ms"))
        yield [f"{storm['done']} sessions expire together: p99 of other clients", f"{number(worst)} ms"]
    for keys, found in results["snapshots"].items():
        yield [f"{found['times']} snapshots of {keys} keys are written: extra delay of the slowest write", f"{number(found['longer_ms'])} ms"]
