"""Makes the table, as Markdown whose columns also line up in a terminal."""

from __future__ import annotations

from statistics import median

from ..charts import number
from ..parts import Results
from ..spread import ABSENT, P50, RATE, of_rounds, ties
from ..turns import Figures
from .catalogue import INTERFACES

HEAD = ["Interface, and its peer", "Row", "ops/s", "Peer's", "p50 ms", "Peer's", "Lead", "Note"]
LEGEND = (
    "Lead is Ringfence's rate divided by the peer's. For a watch, it is the peer's median delay\n"
    "divided by Ringfence's. Above 1, Ringfence is faster, and ≈ marks a tie."
)


def lead(ours: list[Figures], theirs: list[Figures], is_watch: bool) -> str:
    """Returns the median of the rounds' ratios, because noise changes little within a round."""
    key = P50 if is_watch else RATE
    pairs = zip(theirs, ours) if is_watch else zip(ours, theirs)
    ratios = [above[key] / below[key] for above, below in pairs if key in above and key in below]
    if not ratios:
        return ABSENT
    mark = "≈ " if ties(of_rounds(ours), of_rounds(theirs), key) else ""
    return f"{mark}{median(ratios):.2f}"


def cells(row: str, sides: dict[str, list[Figures]], peer: str, note: str) -> list[str]:
    is_watch = row.startswith("watch")
    rounds = [sides.get(side, []) for side in ("ringfence", peer)]
    medians = [of_rounds(each) if each else {} for each in rounds]
    # The writer's pause sets a watch's rate.
    rates = [number(one[RATE]) if RATE in one and not is_watch else ABSENT for one in medians]
    delays = [number(one[P50]) if P50 in one else ABSENT for one in medians]
    if failed := [side for side, each in sides.items() if any("failed" in one for one in each)]:
        note = f"a turn failed: {', '.join(failed)}"
    return [row, *rates, *delays, lead(rounds[0], rounds[1], is_watch), note]


def table(found: Results) -> str:
    lines = []
    for name, rows in found["interfaces"].items():
        interface = INTERFACES[name]
        title = f"{interface.title}; {interface.peer_client}"
        for row, measured in rows.items():
            lines.append([title, *cells(row, measured["sides"], interface.peer, measured["note"])])
            title = ""
    widths = [max(map(len, column)) for column in zip(HEAD, *lines)]
    widths[-1] = len(HEAD[-1])
    rule = ["-" * width for width in widths]
    text = (" | ".join(map(str.ljust, line, widths)) for line in [HEAD, rule, *lines])
    return "".join(f"| {line} |\n" for line in text) + f"\n{LEGEND}"
