"""The list of intended breaks, which excuses single findings of the checks."""

from __future__ import annotations

from collections.abc import Collection
from pathlib import Path
from typing import NamedTuple

from testbed import Failed

LIST = Path(__file__).resolve().with_name("intended-breaks.txt")


class Break(NamedTuple):
    check: str
    finding: str
    reason: str


def parse(text: str, checks: Collection[str]) -> list[Break]:
    """Raises `Failed` if an entry is incomplete, or names none of `checks`."""
    breaks = []
    values: list[str] = []
    for number, line in enumerate(text.splitlines(), start=1):
        if not line.strip() or line.startswith("#"):
            continue
        field = Break._fields[len(values)]
        label, _, value = (part.strip() for part in line.partition(":"))
        if label != field or not value:
            raise Failed(f"{LIST.name}:{number}: expected `{field}:` and its text")
        if field == "check" and value not in checks:
            raise Failed(f"{LIST.name}:{number}: the checks are: {' '.join(checks)}")
        values.append(value)
        if len(values) == len(Break._fields):
            breaks.append(Break(*values))
            values = []
    if values:
        raise Failed(f"{LIST.name}: the last entry lacks `{Break._fields[len(values)]}:`")
    return breaks


def problems(check: str, findings: list[str], breaks: list[Break]) -> list[str]:
    """Returns the findings that no entry excuses, and the check's entries that excuse nothing."""
    found = dict.fromkeys(finding.strip() for finding in findings)
    excused = [entry.finding for entry in breaks if entry.check == check]
    stale = [finding for finding in excused if finding not in found]
    return [
        *(finding for finding in found if finding not in excused),
        *(f"{LIST.name} excuses a finding that is gone: {finding}" for finding in stale),
    ]


def without_entries(text: str) -> str:
    """Keeps the comment at the head of the list."""
    head = []
    for line in text.splitlines(keepends=True):
        if not line.startswith("#"):
            break
        head.append(line)
    return "".join(head)
