"""Finds the manual's code that holds a lock or leads."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass

from builds import ROOT

DOCS = ROOT / "docs"
BLOCK = re.compile(r"^ *```([\w,]*)(?: (\S+))?\n(.*?)^ *```$", re.MULTILINE | re.DOTALL)
SHELL_KINDS = ("", "sh", "bash", "console")
DATA_KINDS = ("json", "mermaid", "text", "toml", "xml")
# Both patterns rather find too much. The table then names such code, and says why it doesn't run.
PROGRAM_HOLDS = re.compile(
    r"(?<![bc])lock|\blead|elect(?<!select)|latch|\bonce\b|mutex|campaign|shards|hold\b",
    re.IGNORECASE,
)
COMMAND_HOLDS = re.compile(
    r"ringfence (?!help).*\b(once|(lock|elect|shards) (run|acquire|try|campaign))\b"
    r"|etcdctl .*\b(lock|elect)\b|/(hold|acquire)\b|Lock/(Hold|Acquire)"
)


@dataclass(frozen=True)
class Source:
    """A program, a block without a file name, or one line of a shell."""

    page: str
    name: str
    text: str
    is_command: bool = False

    def matches(self, reference: str) -> bool:
        """A reference is `PAGE:NAME`. Code without a name is found by words of its text."""
        page, _, key = reference.partition(":")
        return page == self.page and (key == self.name if self.name else key in self.text)

    def __str__(self) -> str:
        return f"{self.page}:{self.name or self.text.strip()}"


def in_page(page: str, text: str) -> Iterator[Source]:
    for kind, name, body in BLOCK.findall(text):
        if kind in SHELL_KINDS and not name:
            lines = body.replace("\\\n", "").splitlines()
            yield from (Source(page, "", one, True) for one in lines if COMMAND_HOLDS.search(one))
        elif kind in SHELL_KINDS or kind == "yaml":
            if COMMAND_HOLDS.search(body):
                yield Source(page, name, body)
        elif kind not in DATA_KINDS and PROGRAM_HOLDS.search(body):
            yield Source(page, name, body)


def in_manual() -> list[Source]:
    found = list(in_page("README.md", (ROOT / "README.md").read_text(encoding="utf-8")))
    for page in sorted(DOCS.rglob("*.md")):
        name = str(page.relative_to(DOCS if page != DOCS / "README.md" else ROOT))
        found += in_page(name, page.read_text(encoding="utf-8"))
    for file in sorted((DOCS / "examples").rglob("*.*")):
        if file.suffix not in (".xml", ".pyc"):
            name = str(file.relative_to(DOCS / "examples"))
            found.append(Source("examples", name, file.read_text(encoding="utf-8")))
    return found
