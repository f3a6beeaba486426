"""The words of the table of examples."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from enum import Enum

from testbed import Failed


class Safety(Enum):
    STOPS = "the loss ends the job, or the example checks its lock before each step"
    FENCES = "the job goes on after the loss, and the example's next write fails"
    KEEPS = "nothing can stop the job, so its lock outlasts the fault"


@dataclass(frozen=True)
class Example:
    # Selects the builder in programs.py.
    language: str
    # See `Source.matches`.
    source: str
    safety: Safety
    # The job's code, and words of the line before which it goes.
    job: str = ""
    before: str = ""
    # Replaces an address, a limit on the steps, or a placeholder for the work.
    edits: dict[str, str] = field(default_factory=dict)
    # Makes a program of a fragment, which takes the place of the word EXAMPLE.
    frame: str = "EXAMPLE"
    # Replaces the language's usual command.
    command: str = ""
    # A command that makes a service take its lock.
    request: str = ""
    # The lock, if the example takes several, and the prefix of the keys that it protects.
    lock: str = ""
    keys: str = ""
    database: str = ""
    # Words with which a service logs its loss, if it neither exits nor campaigns again.
    notice: str = ""
    # etcd's clients renew a lease again after any outage, and may so keep their lock.
    outlasts_outage: bool = False

    @property
    def name(self) -> str:
        return re.sub(r"[^a-zA-Z0-9]+", "-", self.source.replace(".md:", ":")).strip("-")

    def with_job(self, text: str) -> str:
        if self.job:
            self.require_one(self.before, text)
            start = text.rfind("\n", 0, text.index(self.before)) + 1
            indent = text[start:].removesuffix(text[start:].lstrip())
            text = f"{text[:start]}{indent}{self.job}\n{text[start:]}"
        for old, new in self.edits.items():
            self.require_one(old, text)
            text = text.replace(old, new)
        return self.frame.replace("EXAMPLE", text)

    def require_one(self, words: str, text: str) -> None:
        if text.count(words) != 1:
            raise Failed(f"{self.source} has `{words}` {text.count(words)} times, not once")
