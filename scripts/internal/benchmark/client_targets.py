"""The targets with the same client on both sides, and for one client's put."""

# The figures are shown with a multiplication sign.
# ruff: noqa: RUF001

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Optional

from .systems import TITLES

# Multiples of the peer's figures: the lowest rate, and the highest CPU time of the servers per
# operation. They hold for 64 clients and three members.
MULTIPLES = {
    ("same_client", "etcd"): {
        "put": (2.5, 0.28),
        "get": (3, 0.25),
        "lock": (2.5, 0.25),
        "handoff": (4, 0.18),
        "watch": (2.5, 0.33),
    },
    ("java_client", "zookeeper"): {
        "put": (1.5, 0.45),
        "get": (2.5, 0.25),
        "lock": (1.7, 0.40),
        "handoff": (1.7, 0.50),
        "watch": (1.7, 0.40),
    },
}
ONE_PUT_CPU_US_MAX = 600

# The subject, the target, the measured figure, and whether it meets the target.
Verdict = tuple[str, str, str, Optional[bool]]
UNKNOWN = ("not measured", None)


def multiple(systems: dict[str, Any], peer: str, figure: str) -> float | None:
    """Returns Ringfence's figure divided by the peer's, or None if one is missing."""
    ours, theirs = (systems.get(name, {}).get(figure) for name in ("ringfence", peer))
    return ours / theirs if ours is not None and theirs else None


def same_client(results: dict[str, Any]) -> Iterator[Verdict]:
    for (part, peer), workloads in MULTIPLES.items():
        for workload, (rate_min, cpu_max) in workloads.items():
            systems = results[part].get("workloads", {}).get(workload, {})
            what = f"{TITLES[peer]}'s client, {workload}"
            rate = multiple(systems, peer, "ops_per_s")
            found = UNKNOWN if rate is None else (f"{rate:.2f}×", rate >= rate_min)
            yield f"{what}, rate", f"≥ {rate_min}×", *found
            cpu = multiple(systems, peer, "cpu_us_per_op")
            found = UNKNOWN if cpu is None else (f"{cpu:.3f}×", cpu <= cpu_max)
            yield f"{what}, servers' CPU per operation", f"≤ {cpu_max:.2f}×", *found


def one_client(results: dict[str, Any]) -> Iterator[Verdict]:
    systems = results["workloads"].get("put, 1 client", {})
    cpu = systems.get("ringfence", {}).get("cpu_us_per_op")
    found = UNKNOWN if cpu is None else (f"{cpu:.0f} µs", cpu <= ONE_PUT_CPU_US_MAX)
    yield "one client, put, servers' CPU per operation", f"≤ {ONE_PUT_CPU_US_MAX} µs", *found
    for peer in ("etcd", "zookeeper"):
        p99 = multiple(systems, peer, "p99_ms")
        found = UNKNOWN if p99 is None else (f"{p99:.2f}×", p99 < 1)
        yield f"one client, put, p99 against {TITLES[peer]}'s", "< 1×", *found
