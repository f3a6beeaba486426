"""Takes the programs out of a page of docs/. `page.py PAGE DIRECTORY` saves them as files."""

from __future__ import annotations

import re
import sys
from dataclasses import dataclass, field
from pathlib import Path

FENCED = re.compile(r"^```(\w+)(?: (\S+))?\n(.*?)^```$", re.MULTILINE | re.DOTALL)
# What the page shows of each program's use. The tests put their own words there.
SHOWN = " lock nightly-job"
# The section whose programs need nothing but their language.
OVER_HTTP = "Over HTTP"


@dataclass
class Language:
    """A section of the page: the files that it gives, and the commands that it says."""

    name: str
    files: dict[str, str] = field(default_factory=dict)
    setup: list[str] = field(default_factory=list)
    program: str = ""


def sections(page: Path) -> list[str]:
    return re.split(r"^## ", page.read_text(encoding="utf-8"), flags=re.MULTILINE)[1:]


def over_http(page: Path) -> dict[str, str]:
    """The programs that hold a lock by a request, by the names of their files."""
    section = next(section for section in sections(page) if section.startswith(OVER_HTTP))
    return {name: text for _, name, text in FENCED.findall(section) if name}


def languages(page: Path) -> list[Language]:
    found = []
    for section in sections(page):
        if section.startswith(OVER_HTTP):
            continue
        language = Language(section.split("\n", 1)[0].lower())
        for kind, name, text in FENCED.findall(section):
            if name:
                language.files[name] = text
            elif kind == "console":
                commands = [line[2:] for line in text.replace("\\\n", "").splitlines() if line.startswith("$ ")]
                if commands[-1].endswith(SHOWN):
                    language.setup, language.program = commands[:-1], commands[-1].removesuffix(SHOWN)
        if language.files:
            if not language.program:
                raise ValueError(f"{page}: the section {language.name} doesn't say how its program is started")
            found.append(language)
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
