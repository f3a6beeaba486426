"""The paragraphs, tables and plot that show the results of `scripts/bench --setting`."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from .charts import Chart, legend, number, scale, steps
from .comparison import SAME_CLIENT, better, cells
from .distance import CLIENTS, KEYS, ROWS, floor_ms
from .systems import TITLES
from .systems.setting import SETTINGS

TITLE = "One machine, zones and regions"
LATENCY = [("p50_ms", False), ("p99_ms", False)]
# The plot's columns, and the height of one system's line.
LEFT, RIGHT, WIDTH, LINE = 200, 640, 790, 16

Settings = dict[str, dict[str, Any]]


def in_order(settings: Settings) -> Settings:
    return {SETTINGS[name].title: settings[name] for name in SETTINGS if name in settings}


def systems_of(settings: Settings) -> list[str]:
    rows = [row for setting in settings.values() for row in setting["rows"].values()]
    return [name for name in TITLES if any(name in row for row in rows)]


def delays(setting: dict[str, Any]) -> str:
    return f"round trip {setting['round_trip_ms']:.2f} ms, sync {setting['sync_ms']:.2f} ms"


def timing(settings: Settings, kind: str) -> str:
    timings = dict.fromkeys(tuple(setting[kind]) for setting in settings.values())
    return " or ".join(
        f"medians of {rounds} rounds of {seconds} s" if rounds > 1 else f"one round of {seconds} s"
        for rounds, seconds in timings
    )


def method(settings: Settings) -> list[str]:
    warmups = [
        f"{setting['zookeeper_warmup_s']} s ({title.lower()})"
        for title, setting in in_order(settings).items()
        if "zookeeper_warmup_s" in setting
    ]
    points = [
        "All members run on one machine (`scripts/bench --setting machine,zones,regions`). For "
        "zones and regions, a proxy delays their traffic, without loss or jitter. A seccomp filter "
        "delays each `fsync` and `fdatasync`, but no other disk access, such as the "
        "`sync_file_range` of Ringfence's log. The plot gives the measured round trips and syncs.",
        f"{CLIENTS} clients use {KEYS} keys. A third of them sit beside each member, and call only "
        "that one. Ringfence and etcd are both called through the Rust etcd client.",
        "The **floor** counts only round trips (R) and syncs (S): R + S for a put, twice that "
        "for a lock and its release, and R for a fresh read. A follower that waits for the "
        "leader's commit needs one more R for each write.",
        "With TLS and logins, all ports use TLS, and the clients' role covers only their keys.",
    ]
    if warmups:
        points.append(
            "ZooKeeper has its own Rust client, and isn't measured with TLS. Its fresh read asks "
            f"no majority. It first warms up under load for {', '.join(warmups)}."
        )
    return points


def tables(settings: Settings) -> Iterator[tuple[str, list[str], list[list[str]]]]:
    """Yields each table's introduction, head and rows."""
    systems = systems_of(settings)
    head = ["Setting", "Workload", *(TITLES[name] for name in systems)]
    latencies: list[list[str]] = []
    loops: list[list[str]] = []
    for title, setting in in_order(settings).items():
        for key, measured in setting["rows"].items():
            row, figures = ROWS[key], [measured.get(name, {}) for name in systems]
            if row.rate:
                what, floor = f"{row.title}, {row.rate}/s", number(round(floor_ms(setting, row), 2))
                latencies.append([title, what, *cells(figures, LATENCY), floor])
            else:
                loops.append([title, row.title, *cells(figures, SAME_CLIENT)])
    if latencies:
        introduction = (
            "Callers arrive independently (a Poisson process), and latency counts from the planned "
            f"arrival. p50 / p99 in ms, {timing(settings, 'latency')}:"
        )
        yield introduction, [*head, "Floor"], latencies
    if loops:
        introduction = "Clients in tight loops. Operations a second / CPU µs per operation"
        yield f"{introduction}, {timing(settings, 'loops')}:", head, loops


def wins(settings: Settings) -> str:
    """Says how often each peer is better. A fixed rate is the same for all, so it doesn't count."""
    workloads = {
        f"{name} {key}": {
            system: of | {"ops_per_s": ROWS[key].rate} if ROWS[key].rate else of
            for system, of in measured.items()
        }
        for name, setting in settings.items()
        for key, measured in setting["rows"].items()
    }
    return " ".join(better({"versions": systems_of(settings), "workloads": workloads}))


def plot(settings: Settings) -> Chart | None:
    """Returns the plot of all latencies, if there are any."""
    note = "Each line runs from p50 to p99. The upright bar is the floor of round trips and syncs."
    chart = Chart("latency", "Latency of independent callers, in ms", note, WIDTH, 0)
    chart.heading(chart.title)
    chart.text(16, 44, note, colour="muted")
    legend(chart, 66, {name: TITLES[name] for name in systems_of(settings)})
    chart.height = top = 76
    for title, setting in in_order(settings).items():
        add_panel(chart, title, setting)
    return chart if chart.height > top else None


def add_panel(chart: Chart, title: str, setting: dict[str, Any]) -> None:
    """Draws one setting below the others, on a scale of its own."""
    rows = {ROWS[key]: systems for key, systems in setting["rows"].items() if ROWS[key].rate}
    if not rows:
        return
    ends = [of.get("p99_ms", 0) for systems in rows.values() for of in systems.values()]
    ticks = steps(max(ends + [floor_ms(setting, row) for row in rows]))
    across = scale(0, ticks[-1], LEFT, RIGHT, False)
    y = chart.height + 34
    bottom = y + LINE * (len(ends) + len(rows) - 1)
    chart.text(16, y - 12, title, font_weight="bold")
    chart.text(LEFT, y - 12, delays(setting), colour="muted")
    for tick in ticks:
        chart.line(across(tick), y, across(tick), bottom)
        chart.text(across(tick), bottom + 16, number(tick), anchor="middle", colour="muted")
    for row, systems in rows.items():
        floor, height = across(floor_ms(setting, row)), LINE * len(systems)
        chart.text(LEFT - 12, y + height / 2 + 4, row.title, anchor="end")
        chart.line(floor, y, floor, y + height, colour="ink", width=2)
        for line, (name, of) in enumerate(systems.items()):
            middle, words = y + LINE * (line + 0.5), "no result"
            if "failed" not in of:
                p50, p99 = of["p50_ms"], of["p99_ms"]
                words = f"{number(p50)} / {number(p99)}"
                chart.line(across(p50), middle, across(p99), middle, colour=name, width=2.5)
                chart.mark(across(p50), middle, name, f"{TITLES[name]}: {words}")
            chart.text(RIGHT + 20, middle + 4, words, colour=name)
        y += height + LINE
    chart.height = bottom + 28
