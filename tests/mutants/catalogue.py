"""Asks cargo-mutants for the subjects' mutants."""

from __future__ import annotations

import hashlib
import json
import re
import subprocess
from collections import Counter
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from subjects import CRATES, SUBJECTS, Subject

HARMLESS = Path(__file__).with_name("harmless.txt")


@dataclass(frozen=True)
class Mutant:
    # Selects the mutant in a program that has them all. Counts from 1.
    number: int
    # Has no line number, so that it outlasts changes elsewhere in the file.
    name: str
    file: Path
    line: int
    # The offsets of its function's text, and of the text that it replaces.
    function: tuple[int, int]
    span: tuple[int, int]
    replacement: str
    subject: Subject


def offsets(text: str, span: dict[str, dict[str, int]]) -> tuple[int, int]:
    lines = text.split("\n")

    def offset(place: dict[str, int]) -> int:
        return sum(len(line) + 1 for line in lines[: place["line"] - 1]) + place["column"] - 1

    return offset(span["start"]), offset(span["end"])


def is_wanted(found: dict[str, Any], text: str, functions: str) -> bool:
    """Leaves out constants, which no switch can change, and the simulation's own lines."""
    if not found["function"] or not re.search(functions, found["function"]["function_name"]):
        return False
    line_before = text.split("\n")[found["span"]["start"]["line"] - 2]
    replaces_body: bool = found["genre"] == "FnValue"
    return replaces_body or line_before.strip() != "#[cfg(madsim)]"


def all_mutants() -> list[Mutant]:
    """The order is fixed, and any part of it is a fair sample."""
    subjects = {file: subject for subject in SUBJECTS for file in subject.files}
    texts = {file: Path(file).read_text(encoding="utf-8") for file in subjects}
    command = ["cargo-mutants", "mutants", "--list", "--json", "--no-shuffle"]
    command += [f"--package={crate}" for crate in CRATES]
    listed = subprocess.check_output([*command, *(f"--file={file}" for file in subjects)])
    mutants: list[Mutant] = []
    namesakes: Counter[str] = Counter()
    for found in json.loads(listed):
        file = found["file"]
        if not is_wanted(found, texts[file], subjects[file].files[file]):
            continue
        name = f"{Path(file).name}: {found['name'].split(': ', 1)[1]}"
        namesakes[name] += 1
        mutant = Mutant(
            number=len(mutants) + 1,
            name=name if namesakes[name] == 1 else f"{name} ({namesakes[name]})",
            file=Path(file),
            line=found["span"]["start"]["line"],
            function=offsets(texts[file], found["function"]["span"]),
            span=offsets(texts[file], found["span"]),
            replacement=found["replacement"],
            subject=subjects[file],
        )
        mutants.append(mutant)
    return sorted(mutants, key=lambda mutant: hashlib.sha256(mutant.name.encode()).digest())


def excused_names() -> set[str]:
    lines = HARMLESS.read_text(encoding="utf-8").splitlines()
    return {line for line in lines if line and not line.startswith("#")}
