"""Writes all mutants into their files at once, so that one build serves them all.

A function's body becomes a `match` on an environment variable. Each arm is a copy of the body with
one mutant, and the last arm is the original.
"""

from __future__ import annotations

import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import groupby
from pathlib import Path

from catalogue import Mutant

VARIABLE = "RINGFENCE_MUTANT"
SWITCH = f"""
fn chosen_mutant() -> u32 {{
    static CHOSEN: std::sync::LazyLock<u32> =
        std::sync::LazyLock::new(|| std::env::var("{VARIABLE}").map_or(0, |n| n.parse().unwrap()));
    *CHOSEN
}}
"""

# The mutant whose arm has this line of this file.
Owners = dict[tuple[str, int], Mutant]


def body_start(text: str, function_start: int) -> int:
    """Skips the comments before the signature, and patterns among the parameters."""
    signature = re.compile(r"^[ \w()]*\bfn \w", re.MULTILINE)
    found = signature.search(text, text.rfind("\n", 0, function_start) + 1)
    assert found, "cargo-mutants names only functions"
    depth = 0
    for place in range(found.end(), len(text)):
        depth += {"(": 1, ")": -1}.get(text[place], 0)
        if text[place] == "{" and depth == 0:
            return place
    raise ValueError(f"a function has no body: {found.group()}")


def with_mutants(text: str, mutants: list[Mutant], owners: Owners) -> str:
    planted, done = "", 0
    in_order = sorted(mutants, key=lambda mutant: (mutant.function, mutant.number))
    for (function_start, end), own in groupby(in_order, lambda mutant: mutant.function):
        start = body_start(text, function_start)
        if start < done:
            raise ValueError(f"{mutants[0].file} has a function within a function")
        planted += text[done:start] + "{ match chosen_mutant() {\n"
        for mutant in own:
            body = text[start : mutant.span[0]] + mutant.replacement + text[mutant.span[1] : end]
            first = planted.count("\n") + 1
            for line in range(first, first + body.count("\n") + 1):
                owners[str(mutant.file), line] = mutant
            planted += f"{mutant.number} => {body}\n"
        planted += f"_ => {text[start:end]} }} }}"
        done = end
    return planted + text[done:] + SWITCH


def restore(originals: Path) -> None:
    """Also undoes the work of a run that was killed. The new times make cargo build anew."""
    for original in originals.rglob("*.rs"):
        file = original.relative_to(originals)
        if SWITCH in file.read_text(encoding="utf-8"):
            shutil.copyfile(original, file)
        original.unlink()


@contextmanager
def planted(mutants: list[Mutant], originals: Path) -> Iterator[Owners]:
    owners: Owners = {}
    try:
        for file in {mutant.file for mutant in mutants}:
            (originals / file).parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(file, originals / file)
            own = [mutant for mutant in mutants if mutant.file == file]
            text = with_mutants(file.read_text(encoding="utf-8"), own, owners)
            file.write_text(text, encoding="utf-8")
        yield owners
    finally:
        restore(originals)
