"""The paragraphs and tables that show the results of `scripts/bench --java-client`."""

from collections.abc import Iterator
from statistics import median
from typing import Any

from . import words
from .charts import number
from .comparison import best

TITLE = "With ZooKeeper's Java client"
WORKLOADS = {
    "put": "setData",
    "get": "sync + getData",
    "lock": "InterProcessMutex, one each",
    "handoff": "InterProcessMutex, one for all",
    "watch": "events of a recursive watch each, 1 writer",
}
SIZES = {
    "children": "create, stat of the parent, delete: {} children",
    "watches": "watch, setData, event: one session with {} watches",
}
SPEED = {"ops_per_s": "Operations a second", "p99_ms": "p99, ms", "cpu_us_per_op": "CPU µs"}
FIGURES = {**SPEED, "resident_mib": "MiB", "client_cpu_us_per_op": "Client's CPU µs"}


def tables(run: dict[str, Any]) -> Iterator[tuple[str, list[str], list[list[str]]]]:
    """Yields each table's introduction, head and rows."""
    rows = []
    for name, systems in run["workloads"].items():
        both = [systems["ringfence"], systems["zookeeper"]]
        cells = [best([one[key] for one in both], key == "ops_per_s") for key in FIGURES]
        rows.append([WORKLOADS[name], *map(" / ".join, cells)])
    yield method(run), ["Ringfence / ZooKeeper", *FIGURES.values()], rows
    rows = [
        [SIZES[name].format(number(int(size))), *(number(figures[key]) for key in SPEED)]
        for name, sizes in run["sizes"].items()
        for size, figures in sizes.items()
    ]
    if rows:
        introduction = "Ringfence with small and large parents and sessions:"
        yield introduction, ["Workload", *SPEED.values()], rows


def method(run: dict[str, Any]) -> str:
    settings = run["settings"]
    jit = median(systems["zookeeper"]["jit_share"] for systems in run["workloads"].values())
    # Older files have a machine for this part alone.
    machine = f" {words.machine(run)}" if "machine" in run else ""
    return (
        f"{words.systems(run)}, both called by {settings['clients']} sessions of ZooKeeper's "
        "client and Curator in one JVM, which shares the servers' CPUs (`scripts/bench "
        f"--java-client`). Figures are medians of {settings['rounds']} rounds of "
        f"{settings['seconds']} s, and CPU time is per operation. "
        "ZooKeeper has its start script's heap limit of 1000 MB. "
        f"It warmed up for {settings['warmup_s']} s, and its JIT compilers then took {jit:.0%} of "
        f"its CPU time.{machine}"
    )
