"""Replaces programs' error texts with plain words, for what is published."""

import re
from typing import Any

from .systems import TITLES


def reason(why: str) -> str:
    """Returns why a part is missing. A program's text always follows a colon."""
    if ": " not in why:
        return why
    cases = dict.fromkeys(re.findall(rf"\b({'|'.join(TITLES)}) ([a-z-]+): ", why))
    said = [f"{TITLES[name]} didn't finish a run of `{workload}`" for name, workload in cases]
    return "; ".join(said) or "the measurement didn't finish"


def results(value: Any) -> Any:
    """Returns a copy of the results without error texts."""
    if isinstance(value, list):
        return [results(one) for one in value]
    if not isinstance(value, dict):
        return value
    copy = {key: results(one) for key, one in value.items() if key != "first_error"}
    if isinstance(copy.get("failed"), str):
        copy["failed"] = reason(copy["failed"])
    if "missing" in copy:
        copy["missing"] = {part: reason(why) for part, why in copy["missing"].items()}
    return copy
