"""Sums up the rounds of a case, and decides what they can prove: a win, a tie or nothing."""

from __future__ import annotations

from collections.abc import Sequence
from statistics import median
from typing import Any

from .charts import number

Figures = dict[str, Any]

RATE, P50, P99, CPU, MEMORY = "ops_per_s", "p50_ms", "p99_ms", "cpu_us_per_op", "resident_mib"
WITH_RANGE = [RATE, P50, P99, CPU, MEMORY]
OTHERS = ["max_ms", "proportional_mib", "stolen", "client_cpu_us_per_op", "jit_share"]
# Ten operations of each round then lie beyond its p99.
P99_OPS_MIN = 1000
# A few rounds of one run agree better than two runs do, so their range alone proves too much.
TIE_PERCENT = 10
ABSENT = "\N{EN DASH}"
LEGEND = (
    "A figure is the median of its rounds. Brackets, if any, hold the lowest and the highest "
    "round. The best figure of a row is **bold**, and ≈ marks a tie: the ranges overlap, or the "
    f"medians are within {TIE_PERCENT}%. A single round gets neither mark. A p99 appears only if "
    f"the run has recorded at least {P99_OPS_MIN} operations a round."
)


def of_rounds(rounds: Sequence[Figures]) -> Figures:
    """Returns the medians and ranges. `ops` is the number of samples in the smallest round."""
    good = [one for one in rounds if "failed" not in one]
    if not good:
        return {"failed": rounds[0]["failed"]}
    values = {key: [one[key] for one in good] for key in WITH_RANGE + OTHERS if key in good[0]}
    found = {key: median(each) for key, each in values.items()}
    for key in WITH_RANGE:
        if key in values and len(good) > 1:
            found |= {f"{key}_min": min(values[key]), f"{key}_max": max(values[key])}
    return found | {
        "ops": min(one["ops"] for one in good),
        "errors": sum(one["errors"] for one in good),
        "rounds": len(good),
        "failed_rounds": len(rounds) - len(good),
    }


def is_known(figures: Figures, key: str) -> bool:
    return key in figures and (key != P99 or figures.get("ops", 0) >= P99_OPS_MIN)


def are_comparable(systems: Sequence[Figures], key: str) -> bool:
    return all(is_known(one, key) and one.get("rounds") != 1 for one in systems)


def beats(one: Figures, other: Figures, key: str) -> bool:
    if not are_comparable([one, other], key):
        return False
    high, low = (one, other) if key == RATE else (other, one)
    lowest = high[f"{key}_min" if f"{key}_min" in high else key]
    highest = low[f"{key}_max" if f"{key}_max" in low else key]
    return bool(lowest > highest and high[key] > low[key] * (1 + TIE_PERCENT / 100))


def ties(one: Figures, other: Figures, key: str) -> bool:
    has_winner = beats(one, other, key) or beats(other, one, key)
    return are_comparable([one, other], key) and not has_winner


def brackets(low: float, high: float) -> str:
    return f" ({number(low)}\N{EN DASH}{number(high)})"


def span(values: Sequence[float]) -> str:
    middle: str = number(median(values))
    return middle + brackets(min(values), max(values)) if len(values) > 1 else middle


def cells(systems: Sequence[Figures], key: str) -> list[str]:
    """Returns each system's figure, marked as `LEGEND` says."""
    rivals = [one for one in systems if key in one]
    best = []
    if len(rivals) > 1 and are_comparable(rivals, key):
        best = [one for one in rivals if not any(beats(other, one, key) for other in rivals)]

    def cell(one: Figures) -> str:
        if not is_known(one, key):
            return ABSENT
        text: str = number(one[key])
        if one in best:
            text = f"≈ {text}" if len(best) > 1 else f"**{text}**"
        if f"{key}_min" in one:
            text += brackets(one[f"{key}_min"], one[f"{key}_max"])
        return text

    return [cell(one) for one in systems]
