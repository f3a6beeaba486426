"""Finds the programs of a page of docs/. `page.py PAGE DIRECTORY` saves its code blocks as files."""

from __future__ import annotations

import re
import sys
from dataclasses import dataclass
from pathlib import Path

FENCED = re.compile(r"^```(\w+)(?: (\S+))?\n(.*?)^```$", re.MULTILINE | re.DOTALL)
# The arguments that the page shows for each program. The tests pass their own.
SHOWN = re.compile(r" nightly-job( 5)?$")


@dataclass
class Language:
    """A folder of docs/examples, with the page's commands that build and start its program."""

    name: str
    files: dict[str, str]
    setup: list[str]
    program: str


def files_in(folder: Path) -> dict[str, str]:
    files = sorted(file for file in folder.rglob("*") if file.is_file())
    return {str(file.relative_to(folder)): file.read_text(encoding="utf-8") for file in files}


def over_http(page: Path) -> dict[str, str]:
    """The programs that hold a lock by a request, by the names of their files."""
    return files_in(page.parent / "examples/http")


def languages(page: Path) -> list[Language]:
    """Pairs each other folder with the first `console` block after the page's link to it."""
    text, found = page.read_text(encoding="utf-8"), []
    for folder in sorted((page.parent / "examples").iterdir()):
        if folder.name == "http":
            continue
        block = re.search(rf"\(examples/{folder.name}\).*?^```console\n(.*?)^```", text, re.MULTILINE | re.DOTALL)
        if not block:
            raise ValueError(f"{page} doesn't say how to run {folder}")
        *setup, last = (line.removeprefix("$ ") for line in block[1].replace("\\\n", "").splitlines())
        found.append(Language(folder.name, files_in(folder), setup, SHOWN.sub("", last)))
    return found


def save_examples(page: Path, directory: Path) -> None:
    directory.mkdir(parents=True, exist_ok=True)
    for kind, name, text in FENCED.findall(page.read_text(encoding="utf-8")):
        if name:
            (directory / name).write_text(text, encoding="utf-8")
        elif kind != "console":
            raise ValueError(f"{page}: an example needs a file name, so that it is tested:\n{text}")


if __name__ == "__main__":
    save_examples(Path(sys.argv[1]), Path(sys.argv[2]))
