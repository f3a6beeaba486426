"""The paragraphs, tables and plot that show the results of `scripts/bench --setting`."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from .charts import Chart, legend, number, scale, steps
from .comparison import side_by_side
from .distance import CLIENTS, KEYS, ROWS, floor_ms
from .spread import P50, P99, RATE, is_known
from .systems import TITLES
from .systems.setting import SETTINGS

TITLE = "Latency, distance and large values"
# The plot's columns, and the height of one system's line.
LEFT, RIGHT, WIDTH, LINE = 200, 640, 790, 16
FLOORS = {
    "put": "R + S for a put",
    "tls": "R + S for a put with TLS",
    "lock": "2 (R + S) for a lock and its release",
    "get": "R for a fresh read",
}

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


def placement(settings: Settings) -> str:
    names = [name for name in SETTINGS if name in settings]
    text = f"All members run on one machine (`scripts/bench --setting {','.join(names)}`)."
    if distant := [name for name in names if name != "machine"]:
        text += (
            f" For {' and '.join(distant)}, a proxy delays their traffic, without loss or jitter. "
            "A seccomp filter delays each `fsync` and `fdatasync`, but no other disk access, such "
            "as the `sync_file_range` of Ringfence's log."
        )
    return f"{text} The plot gives the measured round trips and syncs."


def method(settings: Settings) -> list[str]:
    """Explains only the settings and rows that were measured."""
    warmups = [
        f"{setting['zookeeper_warmup_s']} s ({title.lower()})"
        for title, setting in in_order(settings).items()
        if "zookeeper_warmup_s" in setting
    ]
    measured = {key for setting in settings.values() for key in setting["rows"]}
    has_tls = any(ROWS[key].secure for key in measured)
    points = [
        placement(settings),
        f"{CLIENTS} clients use {KEYS} keys. A third of them sit beside each member, and call only "
        "that one. Ringfence and etcd are both called through the Rust etcd client.",
    ]
    if floors := [text for key, text in FLOORS.items() if key in measured]:
        points.append(
            f"The **floor** counts only round trips (R) and syncs (S): {', '.join(floors)}. A "
            "follower that waits for the leader's commit needs one more R for each write."
        )
    if has_tls:
        points.append(
            "With TLS and logins, all ports use TLS, and the clients' role covers only their keys."
        )
    if warmups:
        sentences = [
            "ZooKeeper has its own Rust client.",
            "It isn't measured with TLS." if has_tls else "",
            "Its fresh read asks no majority." if "get" in measured else "",
            f"It first warms up under load for {', '.join(warmups)}.",
        ]
        points.append(" ".join(filter(None, sentences)))
    return points


def tables(settings: Settings) -> Iterator[tuple[str, list[str], list[list[str]]]]:
    """Yields each table's introduction, head and rows."""
    latencies, loops = {}, {}
    for title, setting in in_order(settings).items():
        for key, measured in setting["rows"].items():
            row = ROWS[key]
            if row.rate:
                floor = number(round(floor_ms(setting, row), 2))
                latencies[f"{title}: {row.title}, {row.rate}/s, floor {floor} ms"] = measured
            else:
                loops[f"{title}: {row.title}"] = measured
    if latencies:
        introduction = (
            "Callers arrive independently (a Poisson process), and latency counts from the planned "
            f"arrival; {timing(settings, 'latency')}:"
        )
        yield introduction, *side_by_side(latencies, [P50, P99])
    if loops:
        yield f"Clients in tight loops; {timing(settings, 'loops')}:", *side_by_side(loops, [RATE])


def plot(settings: Settings) -> Chart | None:
    """Returns the plot of all latencies, if there are any."""
    note = "A mark is a p50. Its line, if any, ends at the p99. The upright bar is the floor."
    chart = Chart("latency", "Latency of independent callers, in ms", note, WIDTH, 0)
    chart.heading(chart.title)
    chart.text(16, 44, note, colour="muted")
    legend(chart, 66, {name: TITLES[name] for name in systems_of(settings)})
    chart.height = top = 76
    for title, setting in in_order(settings).items():
        add_panel(chart, title, setting)
    return chart if chart.height > top else None


def percentiles(figures: dict[str, Any]) -> list[float]:
    return [figures[key] for key in (P50, P99) if is_known(figures, key)]


def add_panel(chart: Chart, title: str, setting: dict[str, Any]) -> None:
    """Draws one setting below the others, on a scale of its own."""
    rows = {ROWS[key]: systems for key, systems in setting["rows"].items() if ROWS[key].rate}
    if not rows:
        return
    ends = [max(percentiles(of), default=0) for systems in rows.values() for of in systems.values()]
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
            if times := percentiles(of):
                words = " / ".join(map(number, times))
                begin, end = across(times[0]), across(times[-1])
                chart.line(begin, middle, end, middle, colour=name, width=2.5)
                chart.mark(begin, middle, name, f"{TITLES[name]}: {words}")
            chart.text(RIGHT + 20, middle + 4, words, colour=name)
        y += height + LINE
    chart.height = bottom + 28
