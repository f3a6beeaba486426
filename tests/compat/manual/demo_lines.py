"""Checks the README's lines of the demo against the demo's output, which it reads and passes on.

Each line must appear, in order. Only the numbers that differ between runs may differ.
"""

from __future__ import annotations

import re
import sys
from pathlib import Path

README = Path(__file__).resolve().parents[3] / "README.md"
# The words before a token, a member's id or a count of writes.
VARYING = re.compile(r"(token:?|>|node|all) \d+")


def comparable(line: str) -> str:
    return VARYING.sub(r"\1 N", line.rstrip())


def main() -> None:
    printed = []
    for line in sys.stdin:
        print(line, end="", flush=True)
        printed.append(comparable(line))
    block = re.search(r"^```text\n(.+?)^```", README.read_text("utf-8"), re.MULTILINE | re.DOTALL)
    if not block:
        sys.exit("README.md has no `text` block with lines of the demo")
    remaining = iter(printed)
    for line in block[1].splitlines():
        if comparable(line) not in remaining:
            sys.exit(f"README.md shows this line, which the demo didn't print there:\n{line}")
    print("the demo prints the lines that README.md shows")


if __name__ == "__main__":
    main()
