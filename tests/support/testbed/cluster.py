"""The local cluster that users get from `ringfence-cluster`."""

from __future__ import annotations

import json
import os
import subprocess
from pathlib import Path
from typing import Any

from .checks import Failed, until


class Cluster:
    """Members that `ringfence-cluster` runs. Each call of that tool gets the `options`."""

    def __init__(self, binaries: Path, directory: Path, *options: str) -> None:
        self.binaries = binaries
        self.directory = directory
        self.options = options
        # If set, Ctrl-C doesn't reach a call of the tool.
        self.survives_interrupts = False
        self.environment = {
            **os.environ,
            "RINGFENCED": os.environ.get("RINGFENCED", str(binaries / "ringfenced")),
        }

    def start(self, *options: str) -> None:
        self.control("wipe")
        self.control("up", "--free-ports", *options)
        self.environment["RINGFENCE_ENDPOINTS"] = self.endpoints()

    def endpoints(self) -> str:
        return ",".join(node["client_address"] for node in self.nodes())

    def enforce_roles(self) -> None:
        """From now on only programs with the token may do anything."""
        password, token = self.directory / "password", self.directory / "token"
        password.write_text("wonderland")
        self.environment["HOME"] = str(self.directory)
        self.ask("access", "on", "--admin", "alice", "--password-file", str(password))
        self.ask("login", "alice", "--password-file", str(password), "--out", str(token))
        self.environment["RINGFENCE_CREDENTIALS"] = str(token)

    def control(self, *words: str, shown: bool = False) -> str:
        """Runs the tool, and returns its output. With `shown`, the tool prints it instead."""
        command = [
            str(self.binaries / "ringfence-cluster"),
            "--directory",
            str(self.directory),
            *self.options,
            *words,
        ]
        done = subprocess.run(
            command,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            capture_output=not shown,
            text=True,
            check=False,
            start_new_session=self.survives_interrupts,
        )
        if done.returncode:
            raise Failed(
                f"`ringfence-cluster {' '.join(words)}` failed. {done.stderr or ''}".strip()
            )
        return done.stdout or ""

    def nodes(self) -> list[Any]:
        return [json.loads(line) for line in self.control("status", "--json").splitlines()]

    def leader(self) -> int:
        """Waits until a member leads, and returns its id."""

        def leaders() -> list[int]:
            return [node["node"] for node in self.nodes() if node["leader"] == node["node"]]

        return until("a member leads", leaders)[0]

    def ask(self, *words: str, given: str | None = None) -> list[Any]:
        """What the command line prints, as JSON."""
        done = subprocess.run(
            self.tool(*words),
            env=self.environment,
            input=given,
            capture_output=True,
            text=True,
            check=False,
        )
        if done.returncode:
            raise Failed(f"ringfence {' '.join(words)}: {done.stderr}")
        return [json.loads(line) for line in done.stdout.splitlines()]

    def tool(self, *words: str) -> list[str]:
        tool = os.environ.get("RINGFENCE_CLI", str(self.binaries / "ringfence"))
        return [tool, "--json", "--timeout", "60s", *words]
