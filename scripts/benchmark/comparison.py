"""The tables of the document. Systems stand side by side, and the best figure of a row is bold."""

from collections.abc import Iterator
from itertools import product
from statistics import median

from .charts import number
from .client_targets import multiple
from .curves import STEADY, STEADY_RATE
from .pictures import FIGURES, OPS, P99, label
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
BETTER = {
    "ops_per_s": "more operations a second", "p50_ms": "the lower median", "p99_ms": "the lower p99", "max_ms": "the lower maximum",
    "cpu_us_per_op": "less CPU time", "disk_bytes_per_op": "fewer bytes written", "resident_mib": "less memory",
}  # fmt: skip
# What stands behind a workload's name, if it isn't the clients' usual way.
WAYS = {"": f"{CLIENTS} clients, a connection each", "1 connection": f"{CLIENTS} clients on one connection", "1 client": "One client"}
# The figures of a cell, each with whether more is better.
OWN_CLIENTS = [("ops_per_s", True), ("p99_ms", False), ("cpu_us_per_op", False)]
SAME_CLIENT = [("ops_per_s", True), ("cpu_us_per_op", False)]


def summary(results: dict) -> tuple[list[str], list[list[str]]]:
    """Returns the head and rows of the table of Ringfence's figures divided by each peer's."""
    head, columns = ["Workload"], []
    for part in ("same_client", "java_client"):
        run = results[part]
        for peer, version in run.get("versions", {}).items():
            if peer != "ringfence" and (measured := run["workloads"]):
                head.append(f"{TITLES[peer]} {version}")
                columns.append([ratio(measured.get(name, {}), peer) for name in DOES])
    labels = [f"`{name}`: {does}" for name, does in DOES.items()]
    rows = [list(row) for row in zip(labels, *columns, strict=True)]
    return head, [row for row in rows if set(row[1:]) - {"–"}]


def ratio(systems: dict, peer: str) -> str:
    rate, cpu = (multiple(systems, peer, figure) for figure in ["ops_per_s", "cpu_us_per_op"])
    if rate is None:
        return "–"
    return f"{rate:.{1 if rate >= 1 else 2}f}×" + (f" / {cpu:.2f}×" if cpu else "")


def workloads(results: dict) -> Iterator[list[str]]:
    """Yields a row for each workload whose clients have a connection each, grouped by clients."""
    systems, ways = list(results["versions"]), {way: [] for way in WAYS}
    order = list(DOES)
    for case, measured in sorted(results["workloads"].items(), key=lambda one: order.index(one[0].split(",")[0])):
        name, *rest = case.split(", ")
        if "1 connection" in rest:
            continue
        writers = next((one for one in rest if one.endswith("writers")), "1 writer" if name == "watch" else "")
        way = ", ".join(one for one in rest if not one.endswith("writers"))
        ways.setdefault(way, []).append((f"`{name}`{writers and ', '}{writers}", measured))
    for way, rows in ways.items():
        if rows:
            yield [f"**{WAYS.get(way, f'{CLIENTS} clients, {way} together')}**", *[""] * len(systems)]
        for what, measured in rows:
            yield [what, *cells([measured.get(system, {}) for system in systems], OWN_CLIENTS)]


def cells(systems: list[dict], figures: list[tuple[str, bool]]) -> list[str]:
    """Returns one cell for each system, with its figures separated by slashes."""
    texts = [best([system.get(key) for system in systems], more) for key, more in figures]
    return ["–" if set(own) == {"–"} else " / ".join(own) for own in zip(*texts, strict=True)]


def best(values: list[float | None], more: bool) -> list[str]:
    """Each as text, the best of several in bold."""
    there = [value for value in values if value is not None]
    top = (max if more else min)(there, default=None)
    bold = len(there) > 1 and len(set(there)) > 1
    return ["–" if value is None else f"**{number(value)}**" if bold and value == top else number(value) for value in values]


WAITS = ["write_ms", "grant_ms", "event_ms"]
WAIT_HEAD = ["", "a write", "a lock granted", "a change seen", "times"]


def span(times: list[dict], key: str) -> str:
    """Returns the median and the largest value of one figure."""
    values = [time[key] for time in times]
    return f"{number(median(values))} / {number(max(values))}"


def waits(results: dict) -> Iterator[list[str]]:
    """How long clients went without, each time that the leader was lost: the median, and the longest."""
    for one, times in results["failover"].items():
        spans = [span(times, key) for key in WAITS]
        yield [label(one), *spans, str(len(times))]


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
                best([one[end][workload].get(key) if one else None for one in points], key == "ops_per_s")
                for end in (0, -1)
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


def better(results: dict) -> Iterator[str]:
    """Yields a line for each peer: in how many workloads it beats Ringfence, by figure."""
    for peer in list(results["versions"])[1:]:
        pairs = [(of["ringfence"], of[peer]) for of in results["workloads"].values() if {"ringfence", peer} <= set(of)]
        wins = []
        for figure, phrase in BETTER.items():
            both = [(ours[figure], theirs[figure]) for ours, theirs in pairs if figure in ours and figure in theirs]
            count = sum(ours < theirs if figure == "ops_per_s" else theirs < ours for ours, theirs in both)
            if count:
                wins.append(f"{phrase} in {count}")
        if wins:
            yield f"Of {len(pairs)} workloads, **{TITLES[peer]}** has {', '.join(wins)}."
