"""Decides which steps a run of CI may leave out, and keeps the record of passed steps."""

from __future__ import annotations

import hashlib
import os
import subprocess
from pathlib import Path

from step import TURNS, Step

RECORD = Path(".ci/passed")
HEADING = "# The digest of each step's inputs when it last passed. `.ci/run all` writes this file."


def git(*words: str) -> str | None:
    """Returns None if git or the repository is missing."""
    try:
        done = subprocess.run(["git", *words], capture_output=True, check=True)
    except (OSError, subprocess.CalledProcessError):
        return None
    return os.fsdecode(done.stdout)


def files(*options: str) -> list[str]:
    """Lists the tracked files, and those that the options of `git ls-files` add."""
    listed = git("ls-files", "-z", "--cached", "--exclude-standard", *options) or ""
    return sorted({path for path in listed.split("\0") if os.path.isfile(path)})


def digests(steps: list[Step]) -> dict[str, str]:
    """Hashes the command and the inputs of each step that has a turn, as they are on disk."""
    contents = {path: hashlib.sha256(Path(path).read_bytes()) for path in files("--others")}
    found = {}
    for step in steps:
        if contents and step.turn is not None:
            own = [(path, one.hexdigest()) for path, one in contents.items() if step.reads(path)]
            found[step.name] = hashlib.sha256(ascii((step.command, own)).encode()).hexdigest()[:16]
    return found


def current_turn() -> int | None:
    """Consecutive commits take consecutive turns. Returns None without the whole history."""
    if git("rev-parse", "--is-shallow-repository") != "false\n":
        return None
    commits = git("rev-list", "--count", "HEAD")
    return int(commits) % TURNS if commits else None


def read_record() -> dict[str, str]:
    lines = RECORD.read_text(encoding="utf-8").splitlines() if RECORD.exists() else []
    return {words[0]: words[1] for words in map(str.split, lines) if len(words) == 2}


def record(name: str, digest: str | None) -> None:
    """Notes that a step has passed with these inputs. Without a digest, it forgets the step."""
    entries = {**read_record(), name: digest}
    lines = [f"{step} {passed}" for step, passed in sorted(entries.items()) if passed]
    RECORD.write_text("\n".join([HEADING, *lines, ""]), encoding="utf-8")


def decide(step: Step, now: str | None, passed: str | None, turn: int | None) -> tuple[bool, str]:
    """Returns whether CI runs the step, and why. `now` and `passed` are digests of its inputs."""
    if step.turn is None:
        return True, "every run has it"
    if turn is None:
        return True, "git's history is shallow or missing"
    if passed is None:
        return True, f"{RECORD} has no pass of it"
    if now != passed:
        return True, "its inputs have changed since it passed"
    if step.turn == turn:
        return True, "it has its turn"
    wait = (step.turn - turn) % TURNS
    coming = "the next commit" if wait == 1 else f"{wait} commits from now"
    return False, f"it has passed with the same inputs, and its turn is {coming}"
