"""Turns the tools' reports into findings of one line each.

A finding has no line number and no absolute path, so it stays the same while other code moves. If
a tool couldn't finish its comparison, these functions raise `Failed`, which no entry can excuse.
"""

from __future__ import annotations

import json
import re
import subprocess
from pathlib import Path
from typing import NamedTuple

from testbed import Failed

TOOL_S_MAX = 1800
# buf exits with this code after it has found breaks.
FOUND_BREAKS = 100
JAPICMP_VERDICT = "E: There is at least one incompatibility: "
JAPICMP_CHANGE = re.compile(r"([^:]+:[A-Z_]+)(?:,|$)")
TSC_ERROR = re.compile(r"(\S+)\((\d+),\d+\): error TS\d+: (.*)")


class Report(NamedTuple):
    tool: str
    code: int
    stdout: str
    stderr: str = ""

    def failure(self) -> Failed:
        said = (self.stdout + self.stderr)[-8000:]
        return Failed(f"{self.tool} exited with {self.code}:\n{said}")


def run(tool: str, *command: str | Path, cwd: Path | None = None) -> Report:
    done = subprocess.run(command, cwd=cwd, capture_output=True, text=True, timeout=TOOL_S_MAX)
    return Report(tool, done.returncode, done.stdout, done.stderr)


def buf(report: Report) -> list[str]:
    """Reads the output of `--error-format=json`."""
    if not report.code:
        return []
    try:
        changes = [json.loads(line) for line in report.stdout.splitlines()]
    except ValueError:
        raise report.failure() from None
    # buf reports a file that doesn't compile in the same way as a break.
    if report.code != FOUND_BREAKS or not changes or any(c["type"] == "COMPILE" for c in changes):
        raise report.failure()
    # A deleted file has no path.
    return [": ".join(filter(None, [one.get("path"), one["message"]])) for one in changes]


def tsc(report: Report, comparisons: set[tuple[str, int]]) -> dict[tuple[str, int], str]:
    """Returns an error for each of the `comparisons` that failed. Each is a file and a line."""
    errors: dict[tuple[str, int], str] = {}
    for line in report.stdout.splitlines():
        # tsc indents the explanation of an error.
        if line.startswith(" "):
            continue
        error = TSC_ERROR.fullmatch(line)
        if not error or (error[1], int(error[2])) not in comparisons:
            raise report.failure()
        errors.setdefault((error[1], int(error[2])), error[3])
    if report.code not in ((1, 2) if errors else (0,)) or (errors and report.stderr):
        raise report.failure()
    return errors


def japicmp(report: Report) -> list[str]:
    """Reads the message with which the options `--error-on-…` end the tool."""
    if not report.code:
        return []
    last_line = report.stderr.strip().rpartition("\n")[2]
    if report.code != 1 or not last_line.startswith(JAPICMP_VERDICT):
        raise report.failure()
    verdict = last_line.removeprefix(JAPICMP_VERDICT)
    changes: list[str] = JAPICMP_CHANGE.findall(verdict)
    if not changes or ",".join(changes) != verdict:
        raise report.failure()
    return changes
