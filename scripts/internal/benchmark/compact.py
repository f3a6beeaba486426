"""Writes results as JSON with one line for each measured case, and four significant digits."""

from __future__ import annotations

import json
from typing import Any

# A case holds systems, which hold figures.
LEVELS_ON_ONE_LINE = 2


def text(value: Any, indent: str = "") -> str:
    if levels(value) <= LEVELS_ON_ONE_LINE:
        return json.dumps(rounded(value))
    inner = indent + " "
    if isinstance(value, list):
        return "[\n" + ",\n".join(inner + text(one, inner) for one in value) + f"\n{indent}]"
    lines = (f"{inner}{json.dumps(key)}: {text(one, inner)}" for key, one in value.items())
    return "{\n" + ",\n".join(lines) + f"\n{indent}}}"


def levels(value: Any) -> int:
    if not isinstance(value, (dict, list)):
        return 0
    return 1 + max(map(levels, value.values() if isinstance(value, dict) else value), default=0)


def rounded(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: rounded(one) for key, one in value.items()}
    if isinstance(value, list):
        return [rounded(one) for one in value]
    if isinstance(value, float):
        short = float(f"{value:.4g}")
        return int(short) if short.is_integer() else short
    return value
