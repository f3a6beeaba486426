"""Fills shell scenarios with the commands that the manual prints.

A scenario is a function in a shell file. These lines in it become commands of the pages:

    follow ANCHOR [N...]                   the section's blocks of commands, or those numbered N
    follow_steps ANCHOR ["STEP N..."]      the sections that its numbered steps link to
    quote ANCHOR WORDS [NAME=VALUE...]     the command in its prose that has these words
    append_yaml ANCHOR N FILE              appends the section's Nth block of YAML to the file
"""

from __future__ import annotations

import re
import shlex
import sys
import textwrap
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
FENCE = re.compile(r"^ *```(\w*)\n(.*?)^ *```", re.MULTILINE | re.DOTALL)
NOT_COMMANDS = ("json", "text", "toml", "yaml")
DIRECTIVE = re.compile(r"^ *((?:follow|follow_steps|quote|append_yaml) .*)$", re.MULTILINE)


@dataclass
class Section:
    """The text from one heading to the next."""

    # Matches the code spans of the prose that are commands.
    command: str
    text: str = ""

    def blocks(self) -> list[str]:
        fences = FENCE.findall(self.text)
        return [textwrap.dedent(body) for kind, body in fences if kind not in NOT_COMMANDS]

    def inline(self) -> list[str]:
        spans = re.findall(f"`({self.command})`", FENCE.sub("", self.text))
        return [" ".join(span.split()) for span in spans]

    def steps(self) -> list[str]:
        """Returns the anchor that each numbered step links to."""
        return re.findall(r"^\d+\. .*?\(#([\w-]+)\)", self.text, re.MULTILINE)


def read_sections(pages: Iterable[str], command: str) -> dict[str, Section]:
    sections: dict[str, Section] = {}
    for page in pages:
        section = Section(command)
        is_fenced = False
        for line in (ROOT / page).read_text(encoding="utf-8").splitlines(keepends=True):
            is_fenced ^= line.lstrip().startswith("```")
            if line.startswith("#") and not is_fenced:
                anchor = "-".join(re.sub(r"[^\w -]", "", line).lower().split())
                if anchor in sections:
                    sys.exit(f"{page}: another runbook has the heading #{anchor}")
                section = sections[anchor] = Section(command)
            section.text += line
    return sections


class Scenario:
    """A script in which the pages' commands have replaced the directives."""

    def __init__(self, body: str, sections: dict[str, Section], opening: str) -> None:
        self.sections = sections
        self.commands: set[tuple[str, str]] = set()
        self.opening = self.follow(opening) if opening else ""
        self.script = DIRECTIVE.sub(self.expand, body)

    def announces_outage(self) -> bool:
        return any("**Outage:**" in self.sections[anchor].text for anchor, _ in self.commands)

    def expand(self, line: re.Match[str]) -> str:
        directive, *words = shlex.split(line[1])
        try:
            return str(getattr(self, directive)(*words))
        except (LookupError, ValueError):
            sys.exit(f"the manual has no commands for `{line[1]}`")

    def follow(self, anchor: str, *numbers: str) -> str:
        printed = self.sections[anchor].blocks()
        chosen = [printed[int(number) - 1] for number in numbers] or printed
        if not chosen:
            raise LookupError(anchor)
        self.commands.update((anchor, block) for block in chosen)
        return f"echo '== {anchor}'\n" + "".join(chosen)

    def follow_steps(self, anchor: str, *choices: str) -> str:
        numbers = {step: rest for step, *rest in map(str.split, choices)}
        steps = self.sections[anchor].steps()
        if not steps:
            raise LookupError(anchor)
        return "".join(self.follow(step, *numbers.get(step, [])) for step in steps)

    def quote(self, anchor: str, words: str, *placeholders: str) -> str:
        (command,) = {span for span in self.sections[anchor].inline() if words in span}
        self.commands.add((anchor, command))
        values = dict(pair.split("=", 1) for pair in placeholders)
        return " ".join(values.get(word, word) for word in command.split())

    def append_yaml(self, anchor: str, number: str, file: str) -> str:
        fences = FENCE.findall(self.sections[anchor].text)
        body = [body for kind, body in fences if kind == "yaml"][int(number) - 1]
        return f"printf '\\n%s' {shlex.quote(body)} >>{file}"


def fill(file: Path, sections: dict[str, Section], opening: str = "") -> dict[str, Scenario]:
    """Returns the file's scenarios by name. Exits if the sections have a command that none runs."""
    text = file.read_text(encoding="utf-8")
    bodies = re.findall(r"^([\w-]+)\(\) \{\n(.*?)^\}", text, re.MULTILINE | re.DOTALL)
    scenarios = {name: Scenario(body, sections, opening) for name, body in bodies}
    covered = {command for scenario in scenarios.values() for command in scenario.commands}
    missing = [
        f"#{anchor}: {command}"
        for anchor, section in sections.items()
        for command in section.blocks() + section.inline()
        if (anchor, command) not in covered
    ]
    if missing:
        sys.exit("\n".join([f"no scenario of {file.relative_to(ROOT)} runs:", *missing]))
    return scenarios
