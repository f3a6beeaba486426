"""Sums up the lines that the seeds reached. Reads llvm-cov's lcov format from standard input.

Writes every line that no seed reached to the file that the argument names.
"""

from __future__ import annotations

import sys
from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path

MEASURED = ("src/engine/", "src/protocols/", "src/sdk/client/")


def read(lcov: Iterable[str]) -> dict[Path, dict[int, bool]]:
    """Returns for each compiled line of each file whether it ran."""
    files: dict[Path, dict[int, bool]] = {}
    lines: dict[int, bool] = {}
    for record in lcov:
        kind, _, value = record.strip().partition(":")
        if kind == "SF":
            lines = {}
            name = value.removeprefix(f"{Path.cwd()}/")
            if name.startswith(MEASURED) and not name.endswith("mistakes.rs"):
                files[Path(name)] = lines
        elif kind == "DA":
            number, count = value.split(",")[:2]
            lines[int(number)] = count != "0"
    return files


def main() -> None:
    files = read(sys.stdin)
    if not files:
        sys.exit("The profile has no lines of Ringfence.")
    crates: dict[Path, list[bool]] = defaultdict(list)
    with open(sys.argv[1], "w", encoding="utf-8") as unreached:
        for path, lines in sorted(files.items()):
            crates[Path(*path.parts[:3])] += lines.values()
            source = path.read_text(encoding="utf-8").split("\n")
            for number in (number for number, has_run in lines.items() if not has_run):
                print(f"{path}:{number}: {source[number - 1].strip()}", file=unreached)
    print(f"\n{'Crate':26}{'Lines':>6}{'Reached':>9}")
    for crate, ran in crates.items():
        print(f"{crate!s:26}{len(ran):6}{100 * sum(ran) / len(ran):7.1f} %")
    print(f"{sys.argv[1]} lists the other lines.")


if __name__ == "__main__":
    main()
