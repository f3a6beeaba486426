"""Checks that the packages have the root's version, and build with the root's dependencies.

With --merge, writes the root's versions into the packages' lock file, for cargo to prune.
"""

import json
import re
import sys
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
LOCK = ROOT / "src/bindings/Cargo.lock"


def crates(lock: Path) -> dict[tuple[str, str], dict[str, str]]:
    """The entries of a lock file, by name and series of compatible versions."""
    entries = tomllib.loads(lock.read_text())["package"]
    return {(one["name"], re.findall(r"^[0.]*\d+", one["version"])[0]): one for one in entries}


def merge() -> None:
    lines = ["version = 4"]
    for entry in (crates(LOCK) | crates(ROOT / "Cargo.lock")).values():
        lines += ["[[package]]", *(f"{key} = {json.dumps(value)}" for key, value in entry.items())]
    LOCK.write_text("\n".join(lines))


def check() -> None:
    ours, roots = crates(LOCK), crates(ROOT / "Cargo.lock")
    for crate in ours.keys() & roots.keys():
        if ours[crate]["version"] != roots[crate]["version"]:
            sys.exit(f"{LOCK} has another {crate[0]} than the root: run `scripts/packages lock`")
    versions = {one["version"] for one in ours.values() if one["name"].startswith("ringfence-")}
    if versions != {json.loads((ROOT / "src/node/package.json").read_text())["version"]}:
        sys.exit("src/bindings/Cargo.toml and src/node/package.json need the root's version")


if __name__ == "__main__":
    if "--merge" in sys.argv:
        merge()
    else:
        check()
