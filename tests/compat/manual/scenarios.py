"""Fills the scenarios of scenarios.sh with the commands that the runbooks print.

As a program, it only checks that the scenarios run every command of those pages.
"""

from __future__ import annotations

import re
import shlex
import sys
import textwrap
from dataclasses import dataclass

from sandbox import HERE, ROOT

PAGES = ("docs/operations.md", "docs/security.md")
FENCE = re.compile(r"^ *```(\w*)\n(.*?)^ *```", re.MULTILINE | re.DOTALL)
NOT_COMMANDS = ("json", "text", "toml", "yaml")
INLINE = re.compile(r"`((?:ringfenced?|ssh|sudo|systemctl|openssl|curl)\s[^`]+)`")
DIRECTIVE = re.compile(r"^ *((?:follow|follow_steps|quote) .*)$", re.MULTILINE)


@dataclass
class Section:
    """The text from one heading to the next."""

    text: str = ""

    def blocks(self) -> list[str]:
        fences = FENCE.findall(self.text)
        return [textwrap.dedent(body) for kind, body in fences if kind not in NOT_COMMANDS]

    def inline(self) -> list[str]:
        return [" ".join(span.split()) for span in INLINE.findall(FENCE.sub("", self.text))]

    def steps(self) -> list[str]:
        """Returns the anchor that each numbered step links to."""
        return re.findall(r"^\d+\. .*?\(#([\w-]+)\)", self.text, re.MULTILINE)


def read_sections() -> dict[str, Section]:
    sections: dict[str, Section] = {}
    for page in PAGES:
        section = Section()
        is_fenced = False
        for line in (ROOT / page).read_text(encoding="utf-8").splitlines(keepends=True):
            is_fenced ^= line.lstrip().startswith("```")
            if line.startswith("#") and not is_fenced:
                anchor = "-".join(re.sub(r"[^\w -]", "", line).lower().split())
                if anchor in sections:
                    sys.exit(f"{page}: another runbook has the heading #{anchor}")
                section = sections[anchor] = Section()
            section.text += line
    return sections


class Scenario:
    """A script in which the pages' commands have replaced the directives."""

    def __init__(self, body: str, sections: dict[str, Section]) -> None:
        self.sections = sections
        self.commands: set[tuple[str, str]] = set()
        self.opening = self.follow("before-you-begin")
        self.script = DIRECTIVE.sub(self.expand, body)

    def announces_outage(self) -> bool:
        return any("**Outage:**" in self.sections[anchor].text for anchor, _ in self.commands)

    def expand(self, line: re.Match[str]) -> str:
        directive, *words = shlex.split(line[1])
        try:
            return str(getattr(self, directive)(*words))
        except (LookupError, ValueError):
            sys.exit(f"scenarios.sh: the manual has no commands for `{line[1]}`")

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


def load() -> dict[str, Scenario]:
    """Returns the scenarios by name. Exits if the pages have a command that none runs."""
    sections = read_sections()
    text = (HERE / "scenarios.sh").read_text(encoding="utf-8")
    bodies = re.findall(r"^([\w-]+)\(\) \{\n(.*?)^\}", text, re.MULTILINE | re.DOTALL)
    scenarios = {name: Scenario(body, sections) for name, body in bodies}
    covered = {command for scenario in scenarios.values() for command in scenario.commands}
    missing = [
        f"#{anchor}: {command}"
        for anchor, section in sections.items()
        for command in section.blocks() + section.inline()
        if (anchor, command) not in covered
    ]
    if missing:
        sys.exit("\n".join(["no scenario of tests/compat/manual/scenarios.sh runs:", *missing]))
    return scenarios


if __name__ == "__main__":
    print(f"{len(load())} scenarios cover the commands of {' and '.join(PAGES)}")
