"""Writes the licences of everything that is compiled into the two programs.

Usage: licences.py TARGET DIRECTORY
"""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

PAGE = Path(__file__).resolve().parents[1] / "src/protocols/http/page/files"
NAMES = re.compile(r"licen[cs]e|copying|copyright|notice|unlicense", re.IGNORECASE)
HEAD = """\
Ringfence is licensed under Apache-2.0. Its programs also contain Rust's standard library (MIT OR
Apache-2.0), LLVM's libunwind (Apache-2.0 WITH LLVM-exception), and the works below. The crates
are unchanged; their source code is in cargo's registry and in their repositories.
"""


def output(*command: str) -> str:
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout


def dependencies(target: str, edges: str) -> set[tuple[str, str]]:
    programs = ("-p", "ringfenced", "-p", "ringfence", "-p", "ringfence-cluster")
    tree = output(
        "cargo", "tree", "--locked", *programs, "--target", target, "--prefix=none", "-e", edges
    )
    return set(re.findall(r"^(\S+) v(\S+)", tree, re.MULTILINE))


def crates(target: str) -> list[Any]:
    """Returns cargo's metadata of other people's crates in the programs."""
    linked = dependencies(target, "normal,no-proc-macro")
    # By convention, these hand C sources to a build script.
    linked |= {one for one in dependencies(target, "normal,build") if one[0].endswith("-src")}
    metadata = output(
        "cargo", "metadata", "--locked", "--format-version=1", "--filter-platform", target
    )
    packages = json.loads(metadata)["packages"]
    return [one for one in packages if one["source"] and (one["name"], one["version"]) in linked]


def texts(crate: Any) -> set[str]:
    """Returns the crate's licence texts, and those of the C libraries that it carries."""
    root = Path(crate["manifest_path"]).parent
    files = [
        file
        for file in root.rglob("*")
        if file.is_file() and file.suffix != ".rs" and NAMES.match(file.name)
    ]
    found = {file.read_text(encoding="utf-8", errors="replace").strip() for file in files}
    # Lua has its licence at the end of its header.
    for header in root.glob("lua-5.1*/lua.h"):
        found.add(header.read_text(encoding="utf-8").rpartition("\n/****")[2].strip("*/\n"))
    return found


def main() -> None:
    target, directory = sys.argv[1], Path(sys.argv[2])
    lines = [HEAD]
    users: dict[str, list[str]] = {}
    for crate in crates(target):
        name = f"{crate['name']} {crate['version']}"
        found = texts(crate)
        if not crate["license"] and not found:
            sys.exit(f"{name} names no licence.")
        lines.append(f"{name}: {crate['license'] or 'see below'}; {crate['repository'] or ''}")
        if not found:
            authors = ", ".join(crate["authors"]) or "its authors"
            lines.append(f"    By {authors}. It has no licence file; the standard text applies.")
        for text in sorted(found):
            users.setdefault(text, []).append(name)
    for file in sorted(PAGE.glob("*/LICENSE")):
        text = file.read_text(encoding="utf-8").strip()
        users.setdefault(text, []).append(f"{file.parent.name}, in the operators' page")
    for text, names in users.items():
        lines += ["", "=" * 100, ", ".join(names), "=" * 100, "", text]
    (directory / "THIRD-PARTY.txt").write_text("\n".join(lines) + "\n", encoding="utf-8")

    # Toolchains from rustup have this file; a distribution's may not.
    sysroot = Path(output("rustc", "--print", "sysroot").strip())
    standard = sysroot / "share/doc/rust/COPYRIGHT-library.html"
    if standard.exists():
        shutil.copyfile(standard, directory / "RUST-STANDARD-LIBRARY.html")


if __name__ == "__main__":
    main()
