"""The cases that a round measures, and the medians of several rounds."""

from dataclasses import dataclass

from .spread import of_rounds
from .systems import WORKLOADS

NODES = 3
CLIENTS = 64
# The same work for everybody: so many puts a second, which is what each can do on a small machine. What they remember of it is compared.
SAME_WORK_RATE = 500


@dataclass(frozen=True)
class Case:
    """A workload with so many clients, on so many connections, with so many others that write, and at a rate if there are such."""

    workload: str
    clients: int
    rate: int | None = None
    connections: int | None = None
    writers: int | None = None

    def __str__(self):
        clients = "" if self.clients == CLIENTS else f", {self.clients} client{'' if self.clients == 1 else 's'}"
        connections = f", {self.connections} connection{'' if self.connections == 1 else 's'}" if self.connections else ""
        writers = f", {self.writers} writers" if self.writers else ""
        return self.workload + clients + writers + connections + (f", {self.rate}/s" if self.rate else "")

    @classmethod
    def of(cls, text, clients):
        """`put`, `put:16`, `put@500`, `put/1`, `put:16/4@500`, `watch+64`."""
        text, _, rate = text.partition("@")
        text, _, connections = text.partition("/")
        text, _, writers = text.partition("+")
        workload, _, own = text.partition(":")
        if workload not in WORKLOADS:
            raise ValueError(f"{workload} isn't known; workloads are {', '.join(WORKLOADS)}")
        rate, connections, writers = (int(number) if number else None for number in (rate, connections, writers))
        return cls(workload, int(own or clients), rate, connections, writers)


# The work that is compared by what is remembered of it comes first, on servers that have done nothing else.
# Clients with a connection each are programs of their own; those that share one are tasks of one program.
SHARED = ["put", "get", "stale-get", "lock", "handoff", "watch"]
USUAL = [
    f"put@{SAME_WORK_RATE}", *[workload for workload in WORKLOADS if workload not in ("renew", "hold")],
    *[f"{workload}/1" for workload in SHARED], "put:1", "lock:1", "watch+64", "watch+64/1",
]  # fmt: skip


def told(result: dict) -> str:
    if "failed" in result:
        return f"FAILED: {result['failed']}"
    failures = f", {result['errors']} failed ({result['first_error']})" if result["errors"] else ""
    stolen = f", {result['stolen']:.0%} stolen" if result["stolen"] >= 0.01 else ""
    return f"{result['ops_per_s']:.0f} a second, p50 {result['p50_ms']:.2f} ms, p99 {result['p99_ms']:.2f} ms{failures}{stolen}"


def medians(results: dict) -> dict:
    """For each case and system the medians of its rounds that came to a result; `rounds` says how many they were."""
    return {case: {name: of_rounds(all_of) for name, all_of in systems.items()} for case, systems in results.items()}
