"""The document for users, with its pictures and the figures behind both as files beside it."""

import shutil
import textwrap
from collections.abc import Iterable, Iterator
from pathlib import Path

from . import comparison, distance_report, failover_report, java_client_report, leases, plain, repeats, results, storm, words
from .charts import Chart
from .curves import HOLD_SECONDS
from .pictures import of_curve
from .spread import CPU, LEGEND, MEMORY, P99, RATE

DOCUMENT = Path("docs/benchmarks.md")
PICTURES = Path("docs/benchmarks")
# Shows the document anew, without measuring: `scripts/bench --from` this file `--publish`.
FIGURES = PICTURES / "results.json"
# What a user who chooses a service looks at. All others are on the page that each measurement leaves below `.ringfence`.
SHOWN = ["clients-put-ops", "clients-get-ops", "keys-mixed-memory", "keys-mixed-restart"]
# A section whose figures come from `tests/compat/hiccups/run`, and are entered by hand.
HICCUPS = Path(__file__).resolve().with_name("hiccups.md")
# The document's last section. It has no figures, so it holds for every run.
COSTS = [
    "## Where the time goes",
    "A log entry costs each member a sync and many thread wake-ups, whatever it holds. So "
    "[batches](decisions/entries-carry-batches.md) matter most when the CPUs are busy. A lock's "
    "hand-off waits for one entry. With ZooKeeper's recipe and etcd's Go `Mutex`, the next owner "
    "also reads the queue.",
    "In one cluster, the leader's CPU runs out first, and then the serial applying of entries. "
    "Beyond that, [run several clusters](scope.md). Learners can serve more reads and watches, but "
    "clients don't prefer them.",
    "Held sessions cost the leader about as much CPU time as a follower, because renewals travel in "
    "batches. Opening and closing them costs it several times as much: each is a call of its own, "
    "and Ringfence's clients send their writes to the leader.",
    "Members write snapshots at different times, 1 MiB at a time, so that writes go on. "
    "`scripts/snapshots` measures their pauses, `scripts/overload expiry-storm` those of sessions "
    "that expire together, and `scripts/soak` memory and disk over an hour.",
]


def publish(everything: dict) -> None:
    """Writes them; pictures of before go."""
    everything = plain.results(everything)
    shutil.rmtree(PICTURES, ignore_errors=True)
    PICTURES.mkdir(parents=True)
    results.save({part: of for part, of in everything.items() if part != "rounds"}, FIGURES)
    DOCUMENT.write_text("\n\n".join(wrapped(part) for part in parts(everything) if part) + "\n")


def wrapped(part: str) -> str:
    """Wraps paragraphs and lists at 100 columns."""
    if part.startswith(("|", "!", "```")):
        return part
    indent = "  " if part.startswith("- ") else ""
    wrapper = textwrap.TextWrapper(100, subsequent_indent=indent, break_on_hyphens=False)
    return "\n".join(wrapper.fill(line) for line in part.splitlines())


def parts(everything: dict) -> Iterator[str]:
    yield "# Benchmarks"
    yield (
        "Ringfence beside etcd and ZooKeeper, with three members of each on one machine. "
        f"[{FIGURES.name}]({PICTURES.name}/{FIGURES.name}) has all figures."
    )
    yield (
        "```sh\nscripts/bench --publish    # measures, and writes this page\n"
        f"scripts/bench --from {FIGURES}    # charts all figures\n```"
    )
    head, rows = comparison.summary(everything)
    if rows:
        yield (
            "Ringfence's throughput as a multiple of each peer's, with the same client on both "
            "sides. After the slash is its servers' CPU time per operation, where less is better."
        )
        yield table(head, rows)
        yield "Members and clients compete for the same CPUs and disk. The ratios differ between machines, even of one kind."
    if incomplete := [*words.missing(everything), *words.errors(everything)]:
        yield "**Missing results and failed operations:**"
        yield "\n".join(f"- {one}" for one in incomplete)
    yield "## Method"
    yield "\n".join(f"- {one}" for one in words.method(everything))
    yield LEGEND
    yield from throughput(everything)
    if everything["distance"]:
        yield from distance(everything)
    if everything["failover"] or everything["storm"]:
        yield "## When the leader is lost"
    if everything["failover"]:
        yield failover_report.INTRODUCTION
        yield table(*failover_report.table(everything["failover"]), labels=3)
        yield "\n".join(f"- {one}" for one in failover_report.METHOD)
    if rows := failover_report.takeovers(everything["failover"]):
        yield from (failover_report.TAKEOVERS, table(["System", "Delay, ms"], rows))
    if rows := list(storm.rows(everything["storm"])):
        yield from (storm.INTRODUCTION, table(storm.HEAD, rows))
    head, rows = comparison.growth(everything["curves"])
    if rows:
        yield "## Growth"
        if everything["run"]:
            cold = " ZooKeeper's JVMs have less time to warm up than above." if "ZooKeeper" in head else ""
            yield (
                f"Each figure is one measurement of {everything['run']['growth_s']} s, or {everything['run'].get('hold_s', HOLD_SECONDS)} s for "
                f"`hold`, so small differences are noise.{cold} `scripts/bench --curves` measures more sizes."
            )
        yield table(head, rows, labels=2)
        yield pictures(everything["curves"])
    others = list(comparison.others(everything))
    if others:
        yield "## Ringfence alone"
        yield table(["Test", "Result"], others)
    yield from HICCUPS.read_text().strip().split("\n\n")
    yield from COSTS


def throughput(everything: dict) -> Iterator[str]:
    if run := everything["same_client"]:
        yield "## With etcd's client"
        timing = words.timing(run["settings"]) if "settings" in run else ""
        yield f"The Rust etcd client calls both systems (`scripts/bench --same-client`). {timing}"
        yield table(*comparison.side_by_side(run["workloads"], [RATE, P99, CPU, MEMORY]), labels=2)
    if run := everything["several_workers"]:
        yield (
            f"A cluster with {run['workers']} workers in each member (`threads = {run['workers'] + 1}`) took part in the "
            "same rounds. It had the same CPUs, so this doesn't show how a larger machine would do."
        )
        yield table(*comparison.side_by_side(run["workloads"], [RATE, CPU]), labels=2)
    head, rows = repeats.table(everything)
    if rows:
        yield from (repeats.INTRODUCTION, table(head, rows))
    if run := everything["leases"]:
        introduction, head, rows = leases.table(run)
        yield from (f"## {leases.TITLE}", introduction, table(head, rows))
    if run := everything["java_client"]:
        yield f"## {java_client_report.TITLE}"
        for introduction, head, rows in java_client_report.tables(run):
            yield from (introduction, table(head, rows, labels=2))
    if everything["workloads"]:
        yield "## With their own clients"
        yield f"The clients differ too, so these rows don't compare the servers alone. {words.rounds(everything)}"
        yield table(*comparison.side_by_side(everything["workloads"], [RATE]), labels=2)


def distance(everything: dict) -> Iterator[str]:
    settings = everything["distance"]
    yield f"## {distance_report.TITLE}"
    if chart := distance_report.plot(settings):
        yield picture(chart)
    for introduction, head, rows in distance_report.tables(settings):
        yield from (introduction, table(head, rows, labels=2))
    yield "\n".join(f"- {one}" for one in distance_report.method(settings))


def picture(chart: Chart) -> str:
    """Writes the chart to a file, and returns the line that shows it."""
    file = PICTURES / f"{chart.name}.svg"
    file.write_text(chart.svg(alone=True))
    return f"![{chart.title}]({PICTURES.name}/{file.name})"


def pictures(curves: dict) -> str:
    """Writes the charts in `SHOWN` to files, and returns the lines that show them."""
    lines = []
    # Two points make no picture.
    curves = {name: curve for name, curve in curves.items() if len(curve["systems"].get("ringfence", [])) > 2}
    for chart in (chart for name, curve in curves.items() for chart in of_curve(name, curve)):
        if chart.name in SHOWN:
            lines.append(picture(chart))
    return "\n".join(lines)


def table(head: list[str], rows: Iterable[list[str]], labels: int = 1) -> str:
    """The first `labels` columns are aligned left, and the figures right."""
    lines = ["|" + "|".join(f" {cell} " if cell else " " for cell in row) + "|" for row in [head, *rows]]
    lines.insert(1, "|" + "---|" * labels + "---:|" * (len(head) - labels))
    return "\n".join(lines)
