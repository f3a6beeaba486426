"""The targets of `scripts/bench --setting`, as multiples of etcd's figures in the same run."""

# The figures are shown with a multiplication sign.
# ruff: noqa: RUF001

from collections.abc import Iterator
from typing import Any

from .client_targets import UNKNOWN, Verdict, multiple
from .distance import ROWS

P50, P99, RATE, CPU = "p50_ms", "p99_ms", "ops_per_s", "cpu_us_per_op"
FIGURES = {P50: "p50", P99: "p99", RATE: "rate", CPU: "servers' CPU per operation"}
# A rate must reach its multiple. No other figure may exceed it.
TARGETS: dict[str, dict[str, dict[str, float]]] = {
    "machine": {"puts": {CPU: 0.5}},
    "zones": {
        **{row: {P50: 1.1, P99: 1.1} for row in ("put", "lock", "get")},
        **{row: {RATE: 0.9} for row in ("handoff", "puts", "large")},
    },
    "regions": {
        "put": {P50: 0.6, P99: 1},
        "lock": {P50: 0.6, P99: 1},
        "get": {P50: 0.5, P99: 0.5},
        "handoff": {RATE: 4},
        "puts": {RATE: 1.5},
        "large": {RATE: 1},
    },
}
# Speed at a distance must not take the rates of `--same-client` below these multiples.
LOOPBACK_RATES_MIN = {"put": 1.48, "get": 1.72, "lock": 1.49, "handoff": 2.57, "watch": 2.1}


def judge(results: dict[str, Any]) -> Iterator[Verdict]:
    """Yields a verdict for each target of the rows that were run."""
    for name, setting in results["distance"].items():
        for row, systems in setting["rows"].items():
            for figure, limit in TARGETS[name].get(row, {}).items():
                yield verdict(f"{name}: {ROWS[row].title}", systems, figure, limit)
    for row, systems in results["same_client"].get("workloads", {}).items():
        if row in LOOPBACK_RATES_MIN:
            yield verdict(f"machine: {row} in tight loops", systems, RATE, LOOPBACK_RATES_MIN[row])


def verdict(what: str, systems: dict[str, Any], figure: str, limit: float) -> Verdict:
    wanted = f"{what}, {FIGURES[figure]}", f"{'≥' if figure == RATE else '≤'} {limit}× etcd"
    if "failed" in systems["ringfence"] or systems["ringfence"]["errors"]:
        return *wanted, "operations failed", False
    found = multiple(systems, "etcd", figure)
    if found is None:
        return *wanted, *UNKNOWN
    return *wanted, f"{found:.3f}×", found >= limit if figure == RATE else found <= limit
