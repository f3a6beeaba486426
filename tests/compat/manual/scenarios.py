"""Fills the scenarios of scenarios.sh with the commands that the runbooks print.

As a program, it only checks that the scenarios run every command of those pages.
"""

from __future__ import annotations

from sandbox import HERE
from testbed.manual import Scenario, fill, read_sections

PAGES = ("docs/operations.md", "docs/security.md")
COMMAND = r"(?:ringfenced?|ssh|sudo|systemctl|openssl|curl)\s[^`]+"
# Every scenario begins with this section.
OPENING = "before-you-begin"


def load() -> dict[str, Scenario]:
    return fill(HERE / "scenarios.sh", read_sections(PAGES, COMMAND), OPENING)


if __name__ == "__main__":
    print(f"{len(load())} scenarios cover the commands of {' and '.join(PAGES)}")
