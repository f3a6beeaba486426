"""The paragraphs and the table that show the results of `scripts/failover`."""

from __future__ import annotations

from .spread import ABSENT, span
from .systems import TITLES

# The waits of each failover, by system and settings, such as `etcd, partition, tight`.
Failovers = dict[str, list[dict[str, float]]]

FAULTS = {"default": "Killed", "partition": "Cut off", "asked to stop": "Asked to stop"}
# Each system's timeout for a silent leader, without and with `--tight`.
TIMEOUTS = {
    "ringfence": ("default, 300 to 500 ms", "tuned, 100 to 200 ms"),
    "etcd": ("default, 1 to 2 s", "tuned, 100 to 200 ms"),
    "zookeeper": ("its sample's, 10 s", "tuned, 0.8 s"),
}
INTRODUCTION = (
    "The longest time in which none of eight clients completed a write, in ms: the median and the "
    "range of n failovers (`scripts/failover`). A leader that is cut off loses all packets from "
    "and to the other members, but clients still reach it. A dash means not measured."
)
METHOD = [
    "**Ringfence's short wait after a kill needs a closed port.** Its followers see that the "
    "leader's machine refuses connections, and vote at once. After a power cut, a hang or a "
    "partition they wait for a timeout, as etcd's do.",
    "A published run observes Ringfence for 4 s after each fault, and a peer until 3 s after its "
    "election.",
    "The tuned timeouts suit one machine. Slower networks and disks need longer ones.",
    "Each system has its own Rust client, which knows all members, so the times include its "
    "retries. etcd's callers repeat a call after 50 ms without an answer.",
]


def table(failovers: Failovers) -> tuple[list[str], list[list[str]]]:
    found: dict[tuple[str, bool], dict[str, str]] = {}
    for name, times in failovers.items():
        system, *settings = name.split(", ")
        fault = settings[0] if settings[0] in FAULTS else "default"
        cell = f"{span([one['write_ms'] for one in times])}, n = {len(times)}"
        found.setdefault((system, "tight" in settings), {})[fault] = cell
    faults = [fault for fault in FAULTS if any(fault in row for row in found.values())]
    rows = [
        [title, TIMEOUTS[system][is_tight], *(row.get(fault, ABSENT) for fault in faults)]
        for system, title in TITLES.items()
        for is_tight in (False, True)
        if (row := found.get((system, is_tight)))
    ]
    return ["System", "Timeout", *(FAULTS[fault] for fault in faults)], rows
