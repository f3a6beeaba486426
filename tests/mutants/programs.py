"""Builds the unit tests and the simulation with all mutants, and keeps the programs."""

from __future__ import annotations

import hashlib
import json
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from catalogue import Mutant
from find_tests import SAME_FEATURES
from planting import planted
from subjects import CRATES

WORK = Path(os.environ["MUTANTS_WORK"])
ORIGINALS = WORK / "originals"
SOURCES = ["Cargo.toml", "Cargo.lock", "src/common", "src/engine"]


@dataclass(frozen=True)
class Build:
    name: str
    arguments: str
    environment: dict[str, str]
    # A change below these paths outdates the programs.
    sources: list[str]


UNIT_TESTS = Build(
    "unit-tests",
    f"test --no-run --lib --test scripts {SAME_FEATURES} -p {' -p '.join(CRATES)}",
    {},
    SOURCES,
)
SIMULATION = Build(
    "simulation",
    "build --profile simulation -p ringfence-simulation --bin simulation",
    {
        "RUSTFLAGS": os.environ["SIMULATED_FLAGS"],
        "CARGO_TARGET_DIR": os.environ["SIMULATED_TARGET"],
    },
    [*SOURCES, "src/protocols", "src/sdk", "src/extras/patterns", "src/server", "simulation"],
)


@dataclass(frozen=True)
class Programs:
    # Has each program under the name of its cargo target.
    folder: Path
    # The numbers of the mutants that compile.
    viable: set[int]


def fingerprint(build: Build, mutants: list[Mutant]) -> str:
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    names = subprocess.check_output([*command, *build.sources], text=True).split("\0")
    digest = hashlib.sha256(repr([(mutant.number, mutant.name) for mutant in mutants]).encode())
    for name in sorted(filter(os.path.isfile, names)):
        digest.update(name.encode() + Path(name).read_bytes())
    return digest.hexdigest()


def places(span: dict[str, Any]) -> Iterator[tuple[str, int]]:
    """The line of an error, and of each macro call that has led there."""
    yield span["file_name"], span["line_start"]
    if span["expansion"]:
        yield from places(span["expansion"]["span"])


def try_build(build: Build, mutants: list[Mutant], folder: Path) -> set[int]:
    """Returns the mutants that don't compile. If there are none, `folder` gets the programs."""
    command = ["cargo", *build.arguments.split(), "--locked", "--quiet", "--message-format=json"]
    with planted(mutants, ORIGINALS) as owners:
        environment = {**os.environ, **build.environment}
        cargo = subprocess.run(command, env=environment, capture_output=True, check=False)
    messages = [json.loads(line) for line in cargo.stdout.splitlines()]
    if cargo.returncode == 0:
        for message in messages:
            if message.get("executable"):
                shutil.copy(message["executable"], folder / message["target"]["name"])
        return set()
    remarks = [message["message"] for message in messages if "message" in message]
    errors = [remark for remark in remarks if remark["level"] == "error"]
    blamed = {place for error in errors for span in error["spans"] for place in places(span)}
    unviable = {owners[place].number for place in blamed if place in owners}
    if not unviable:
        sys.exit("".join(error["rendered"] for error in errors) + cargo.stderr.decode())
    return unviable


def built(build: Build, mutants: list[Mutant], hopeless: set[int]) -> Programs:
    """Builds only if the sources have changed. Leaves out the `hopeless` mutants at once."""
    folder, wanted = WORK / build.name, fingerprint(build, mutants)
    note = folder / "built.json"
    if not note.exists() or json.loads(note.read_text())["fingerprint"] != wanted:
        folder.mkdir(parents=True, exist_ok=True)
        note.unlink(missing_ok=True)
        viable = {mutant.number for mutant in mutants} - hopeless
        while True:
            print(f"Building {build.name} with {len(viable)} mutants", flush=True)
            unviable = try_build(build, [it for it in mutants if it.number in viable], folder)
            if not unviable:
                break
            viable -= unviable
        note.write_text(json.dumps({"fingerprint": wanted, "viable": sorted(viable)}))
    return Programs(folder, set(json.loads(note.read_text())["viable"]))
