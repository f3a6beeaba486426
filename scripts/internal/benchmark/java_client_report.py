"""The paragraphs and tables that show the results of `scripts/bench --java-client`."""

from collections.abc import Iterator
from statistics import median
from typing import Any

from . import words
from .charts import number
from .comparison import side_by_side
from .spread import CPU, P99, RATE, cells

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


def tables(run: dict[str, Any]) -> Iterator[tuple[str, list[str], list[list[str]]]]:
    """Yields each table's introduction, head and rows."""
    cases = {WORKLOADS[name]: systems for name, systems in run["workloads"].items()}
    yield method(run), *side_by_side(cases, [RATE, P99, CPU])
    rows = [
        [SIZES[name].format(number(int(size))), *(cells([figures], key)[0] for key in SPEED)]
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
        f"--java-client`). {words.timing(settings)} "
        f"ZooKeeper warmed up for {settings['warmup_s']} s, and its JIT compilers then took "
        f"{jit:.0%} of its CPU time.{machine}"
    )
