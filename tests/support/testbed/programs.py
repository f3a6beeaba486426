"""Runs programs, to their end or in the background."""

from __future__ import annotations

import os
import subprocess
from contextlib import suppress
from pathlib import Path
from typing import Any, ClassVar, Protocol

from .checks import PATIENCE_S, Failed, until


class HasEnvironment(Protocol):
    """A cluster, with the environment variables for its clients."""

    environment: dict[str, str]


def plain_environment() -> dict[str, str]:
    """Returns the environment without the user's settings for other clusters."""
    return {name: value for name, value in os.environ.items() if not name.startswith("RINGFENCE")}


def output(*command: str | Path, **options: Any) -> str:
    done = subprocess.run(
        command, capture_output=True, text=True, check=False, timeout=1800, **options
    )
    if done.returncode:
        raise Failed(f"{' '.join(map(str, command))[:300]}:\n{(done.stdout + done.stderr)[-8000:]}")
    return str(done.stdout)


class Program:
    """A program in the background, with its output in a file."""

    running: ClassVar[list[Program]] = []

    def __init__(
        self,
        command: str,
        words: list[str],
        place: Path,
        cluster: HasEnvironment,
        log: str = "",
        shares_log: bool = False,
    ) -> None:
        self.output = place / (log or f"{'-'.join(words).replace('/', '')}.log")
        with self.output.open("ab" if shares_log else "wb") as output:
            self.process = subprocess.Popen(
                ["bash", "-c", f'exec {command} "$@"', "bash", *words],
                cwd=place,
                env=cluster.environment,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
            )
        self.running.append(self)

    def said(self) -> list[str]:
        return self.output.read_text(encoding="utf-8", errors="replace").splitlines()

    def end(self) -> str:
        return "\n".join(line[:200] for line in self.said()[-20:])

    def until(self, words: str) -> str:
        """Waits for a line that begins with the words, and returns the rest of that line."""

        def matches() -> list[str]:
            ended = self.process.poll() is not None
            text = self.output.read_text(encoding="utf-8", errors="replace")
            # A program may write a line in pieces.
            whole = text if ended else text[: text.rfind("\n") + 1]
            found = [line for line in whole.splitlines() if line.startswith(words)]
            if ended and not found:
                raise Failed("it has ended")
            return found

        with suppress(Failed):
            return until(words, matches, pause_s=0.05)[0].removeprefix(words).strip()
        raise Failed(f"it never said `{words}`, but:\n" + self.end())

    def ended(self) -> int:
        """Waits for its end, and gives its exit code."""
        try:
            return self.process.wait(PATIENCE_S)
        except subprocess.TimeoutExpired:
            raise Failed("it doesn't end; it said:\n" + self.end()) from None

    @classmethod
    def stop_all(cls) -> None:
        for program in cls.running:
            program.stop()

    def stop(self) -> None:
        if self.process.poll() is None:
            self.process.kill()
        self.process.wait()


def succeeds(program: Program) -> None:
    if program.ended():
        raise Failed(program.end())
