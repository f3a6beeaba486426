"""The paragraphs and the table that show the results of `scripts/failover`."""

from __future__ import annotations

from .spread import ABSENT, span
from .systems import TITLES

# The waits of each failover, by system and settings, such as `etcd, partition, tight`.
Failovers = dict[str, list[dict[str, float]]]

# Ends the settings of a run in which etcd's client calls Ringfence.
SAME_CLIENT = "etcd's client"
FAULTS = {
    "default": "Killed",
    "partition": "Cut off",
    "frozen": "Frozen",
    "asked to stop": "Asked to stop",
}
PLAIN, REPEATING, OWN = "Plain", "Repeating", "Own client"
# The figure that is each kind of caller's pause.
CALLERS = {PLAIN: "plain_ms", REPEATING: "write_ms", OWN: "write_ms"}
# Each system's timeout for a silent leader, without and with `--tight`.
TIMEOUTS = {
    "ringfence": ("default, 300 to 500 ms", "tuned, 100 to 200 ms"),
    "etcd": ("default, 1 to 2 s", "tuned, 100 to 200 ms"),
    "zookeeper": ("its sample's, 10 s", "tuned, 0.8 s"),
}
INTRODUCTION = (
    "The longest pause of writes, in ms: the median and the range of n failovers "
    "(`scripts/failover --peers etcd,zookeeper`). A leader that is cut off loses all packets from "
    "and to the other members, but clients still reach it. A frozen one answers nobody, and closes "
    "no connection. Failed calls are the totals for each fault. A dash means not measured."
)
METHOD = [
    "**Plain** callers are one writer at each follower, with the Rust etcd client. Each waits up "
    "to 10 s for an answer. The pause is the longer of their two.",
    "**Repeating** callers have the same client, know all members, and repeat a call after 50 ms "
    "without an answer. The pause is the time in which none of eight completed a write.",
    "**Own client** is eight writers with the system's Rust client, which knows all members. Eight "
    "more clients take locks, and their failed calls count too. Ringfence's client "
    "[numbers its writes](clients.md#numbered-writes), so it can repeat them at another member.",
    "**Ringfence's short wait after a kill needs a closed port.** Its followers see that the "
    "leader's machine refuses connections, and vote at once. After a power cut, a hang or a "
    "partition they wait for a timeout, as etcd's do.",
    "A published run observes Ringfence's own client for 4 s after each fault, and the others "
    "until 3 s after the election. It goes on while they still pause.",
    "The tuned timeouts suit one machine. Slower networks and disks need longer ones.",
]
TAKEOVERS = (
    "If a lock's holder dies together with the leader, a waiter gets the lock this long after the "
    "holder's TTL has ended (`scripts/failover --holder --peers etcd`)."
)


def table(failovers: Failovers) -> tuple[list[str], list[list[str]]]:
    """The first three columns are labels."""
    found: dict[tuple[str, str, bool], Failovers] = {}
    for name, times in failovers.items():
        system, *settings = name.split(", ")
        fault = settings[0] if settings[0] in FAULTS else "default"
        has_etcds_client = system == "etcd" or SAME_CLIENT in settings
        for callers in (REPEATING, PLAIN) if has_etcds_client else (OWN,):
            if CALLERS[callers] in times[0]:
                found.setdefault((system, callers, "tight" in settings), {})[fault] = times
    faults = [fault for fault in FAULTS if any(fault in row for row in found.values())]
    rows = [
        [callers, title, TIMEOUTS[system][is_tight], *cells(callers, row, faults)]
        for callers in CALLERS
        for is_tight in (False, True)
        for system, title in TITLES.items()
        if (row := found.get((system, callers, is_tight)))
    ]
    titles = [FAULTS[fault] for fault in faults]
    return ["Callers", "System", "Timeout", *titles, "Failed calls"], rows


def cells(callers: str, row: Failovers, faults: list[str]) -> list[str]:
    pauses, failed = [], []
    for fault in faults:
        times = row.get(fault, [])
        waits = [one[CALLERS[callers]] for one in times]
        pauses.append(f"{span(waits)}, n = {len(waits)}" if waits else ABSENT)
        counts = [one["failed_calls"] for one in times if "failed_calls" in one]
        failed.append(f"{sum(counts):.0f}" if counts else ABSENT)
    return [*pauses, ABSENT if callers == REPEATING else " / ".join(failed)]


def takeovers(failovers: Failovers) -> list[list[str]]:
    rows = []
    for name, times in failovers.items():
        if delays := [one["takeover_ms"] for one in times if "takeover_ms" in one]:
            rows.append([TITLES[name.partition(",")[0]], f"{span(delays)}, n = {len(delays)}"])
    return rows
