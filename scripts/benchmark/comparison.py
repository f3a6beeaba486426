"""The tables of the document. Rows are workloads or sizes, and systems stand side by side; the best figure of a row is bold."""

from collections.abc import Iterator
from statistics import median

from .charts import number
from .curves import STEADY
from .pictures import FIGURES, OPS, P99, label
from .rounds import CLIENTS
from .systems import TITLES
from .table import COLUMNS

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
BETTER = {
    "ops_per_s": "more operations a second", "p50_ms": "the lower median", "p99_ms": "the lower p99", "max_ms": "the lower maximum",
    "cpu_us_per_op": "less CPU time", "disk_bytes_per_op": "fewer bytes written", "resident_mib": "less memory",
}  # fmt: skip
# What stands behind a workload's name, if it isn't the clients' usual way.
WAYS = {"": f"{CLIENTS} clients, a connection each", "1 connection": f"{CLIENTS} clients on one connection", "1 client": "One client"}
# Figures of workloads that share a table: how they are called, and whether more is better.
TABLES = {
    "Operations a second": [("ops_per_s", True)],
    "Latency": [("p50_ms", False), ("p99_ms", False), ("max_ms", False)],
    "Cost": [("cpu_us_per_op", False), ("disk_bytes_per_op", False), ("resident_mib", False)],
}
NOTES = {
    "Operations a second": "",
    "Latency": "Median / p99 / maximum in ms, including the wait for a contended lock or election.",
    "Cost": "CPU µs per operation / disk bytes per operation / MiB of memory at the end. The same "
    "servers run all workloads, so memory accumulates.",
}


def summary(results: dict) -> tuple[list[str], list[list[str]]]:
    """Returns the head and rows of the table of Ringfence's throughput divided by each peer's."""
    head, columns = ["Workload"], []
    fair = [(results[part], "same client") for part in ("same_client", "java_client")]
    for run, how in [*fair, (results, "own clients")]:
        for peer, version in run.get("versions", {}).items():
            if peer != "ringfence":
                head.append(f"{TITLES[peer]} {version}, {how}")
                columns.append([ratio(run["workloads"].get(name, {}), peer) for name in DOES])
    labels = [f"`{name}`: {does}" for name, does in DOES.items()]
    rows = [list(row) for row in zip(labels, *columns, strict=True)]
    return head, [row for row in rows if set(row[1:]) - {"–"}]


def ratio(systems: dict, peer: str) -> str:
    ours, theirs = (systems.get(name, {}).get("ops_per_s") for name in ["ringfence", peer])
    if ours is None or not theirs:
        return "–"
    return f"{ours / theirs:.{1 if ours >= theirs else 2}f}×"


def workloads(results: dict, title: str) -> Iterator[list[str]]:
    """Rows of one of the `TABLES`, under a line for each way in which clients come."""
    systems, ways = list(results["versions"]), {way: [] for way in WAYS}
    order = list(DOES)
    for case, measured in sorted(results["workloads"].items(), key=lambda one: order.index(one[0].split(",")[0])):
        name, *rest = case.split(", ")
        writers = next((one for one in rest if one.endswith("writers")), "1 writer" if name == "watch" else "")
        way = ", ".join(one for one in rest if not one.endswith("writers"))
        ways.setdefault(way, []).append((f"`{name}`{writers and ', '}{writers}", measured))
    for way, rows in ways.items():
        if rows:
            yield [f"**{WAYS.get(way, f'{CLIENTS} clients, {way} together')}**", *[""] * len(systems)]
        for what, measured in rows:
            figures = [best([measured.get(system, {}).get(key) for system in systems], more) for key, more in TABLES[title]]
            yield [what, *["–" if set(cells) == {"–"} else " / ".join(cells) for cells in zip(*figures, strict=True)]]


def same_client(measured: dict) -> Iterator[list[str]]:
    """A row for each workload."""
    for case, systems in measured.items():
        both = [systems["ringfence"], systems["etcd"]]
        figures = [best([one.get(key) for one in both], more) for key, more in [("ops_per_s", True), ("cpu_us_per_op", False)]]
        name, *ways = case.split(", ")
        what = ", ".join([f"`{name}`", *(WAYS[way] for way in ways)])
        yield [what, *[" / ".join(cells) for cells in zip(*figures, strict=True)]]


def best(values: list[float | None], more: bool) -> list[str]:
    """Each as text, the best of several in bold."""
    there = [value for value in values if value is not None]
    top = (max if more else min)(there, default=None)
    bold = len(there) > 1 and len(set(there)) > 1
    return ["–" if value is None else f"**{number(value)}**" if bold and value == top else number(value) for value in values]


WAITS = ["write_ms", "grant_ms", "event_ms"]
WAIT_HEAD = ["", "a write", "a lock granted", "a change seen", "times"]


def waits(results: dict) -> Iterator[list[str]]:
    """How long clients went without, each time that the leader was lost: the median, and the longest."""
    for one, times in results["failover"].items():
        cells = [f"{number(median(time[key] for time in times))} / {number(max(time[key] for time in times))}" for key in WAITS]
        yield [label(one), *cells, str(len(times))]


def curve(name: str, measured: dict) -> tuple[list[str], list[list[str]]]:
    """Head and rows: a row for each figure and system, a column for each size."""
    if name == STEADY:
        looks = [look for look in measured["looks"] if look["at_s"] / 60 in (0, 1, 5, 10, 30, 60)]
        rows = [[what, *[number(look[key]) for look in looks]] for what, key in [("memory, MiB", "resident_mib"), ("disk, MiB", "disk_mib")]]
        return ["minutes", *[number(look["at_s"] / 60) for look in looks]], rows
    sizes = [point["size"] for point in next(iter(measured["systems"].values()))]
    rows = []
    for workload in measured["workloads"]:
        for _, words, figure in FIGURES.get(name, [OPS, P99]):
            by_system = [[point[workload].get(figure) for point in points] for points in measured["systems"].values()]
            columns = [best(list(values), figure == "ops_per_s") for values in zip(*by_system, strict=True)]
            for row, system in enumerate(measured["systems"]):
                rows.append([f"`{workload}`, {words}: {TITLES[system]}", *[column[row] for column in columns]])
    return [measured["axis"], *[number(size) for size in sizes]], rows


def others(results: dict) -> Iterator[list[str]]:
    """What was measured of Ringfence alone."""
    for found in results["undisturbed"].values():
        yield [f"{found['minutes']} minutes in which {CLIENTS} clients write and {CLIENTS} take locks: elections", str(found["elections"])]
    storm = results["overload"].get("expiry-storm")
    if storm:
        worst = max(value for figure, value in storm.items() if figure.endswith("_p99_ms"))
        yield [f"{storm['done']} sessions expire together: p99 of other clients", f"{number(worst)} ms"]
    for keys, found in results["snapshots"].items():
        yield [f"{found['times']} snapshots of {keys} keys are written: extra delay of the slowest write", f"{number(found['longer_ms'])} ms"]


def better(results: dict) -> Iterator[str]:
    """A line for each peer: in which figures it is better than Ringfence, and in which workloads."""
    for peer in list(results["versions"])[1:]:
        found = {}
        for case, systems in results["workloads"].items():
            ours, theirs = systems.get("ringfence", {}), systems.get(peer, {})
            for _, figure, _, _ in COLUMNS:
                if figure in ours and figure in theirs and (ours[figure] < theirs[figure]) == (figure == "ops_per_s") and ours[figure] != theirs[figure]:
                    found.setdefault(figure, []).append(case)
        if found:
            yield f"**{TITLES[peer]}** has " + "; ".join(f"{BETTER[figure]} in {', '.join(f'`{case}`' for case in cases)}" for figure, cases in found.items()) + "."
