"""Ports, local clusters and the programs that use them, for the Python of `scripts` and `tests`."""

from __future__ import annotations

import json
import os
import socket
import subprocess
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Any, ClassVar

# A bound on waits. It is long, so that a slow machine fails nothing.
PATIENCE_S = 180

_given_ports: set[int] = set()


class Failed(Exception):
    """Something that a test or a demo expects did not happen."""


def reserve_port(cleanups: ExitStack, host: str = "127.0.0.1") -> int:
    """A server can listen on the port, but Linux gives it to nobody else, even between restarts."""
    holder = cleanups.enter_context(socket.socket())
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind((host, 0))
    return int(holder.getsockname()[1])


def free_port(host: str = "127.0.0.1") -> int:
    """Returns a port that is free now. It never repeats one, whose server may not listen yet."""
    while True:
        with ExitStack() as held:
            port = reserve_port(held, host)
        if port not in _given_ports:
            _given_ports.add(port)
            return port


def free_ports(count: int) -> list[int]:
    return [free_port() for _ in range(count)]


def is_free(port: int) -> bool:
    try:
        socket.create_server(("127.0.0.1", port)).close()
    except OSError:
        return False
    return True


def plain_environment() -> dict[str, str]:
    """Returns the environment without the user's settings for other clusters."""
    return {name: value for name, value in os.environ.items() if not name.startswith("RINGFENCE")}


class Cluster:
    """Members that `ringfence-cluster` runs. Each call of that tool gets the `options`."""

    def __init__(self, binaries: Path, directory: Path, *options: str) -> None:
        self.binaries = binaries
        self.directory = directory
        self.options = options
        # If set, Ctrl-C doesn't reach a call of the tool.
        self.survives_interrupts = False
        self.environment = {**os.environ, "RINGFENCED": os.environ.get("RINGFENCED", str(binaries / "ringfenced"))}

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
        command = [str(self.binaries / "ringfence-cluster"), "--directory", str(self.directory), *self.options, *words]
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
            raise Failed(f"`ringfence-cluster {' '.join(words)}` failed. {done.stderr or ''}".strip())
        return done.stdout or ""

    def nodes(self) -> list[Any]:
        return [json.loads(line) for line in self.control("status", "--json").splitlines()]

    def leader(self) -> int:
        """Waits until somebody leads."""
        begun = time.monotonic()
        while time.monotonic() - begun < PATIENCE_S:
            for node in self.nodes():
                if node["leader"] == node["node"]:
                    return int(node["node"])
            time.sleep(0.1)
        raise Failed("nobody leads")

    def ask(self, *words: str, given: str | None = None) -> list[Any]:
        """What the command line prints, as JSON."""
        done = subprocess.run(
            self.tool(*words), env=self.environment, input=given, capture_output=True, text=True, check=False
        )
        if done.returncode:
            raise Failed(f"ringfence {' '.join(words)}: {done.stderr}")
        return [json.loads(line) for line in done.stdout.splitlines()]

    def tool(self, *words: str) -> list[str]:
        tool = os.environ.get("RINGFENCE_CLI", str(self.binaries / "ringfence"))
        return [tool, "--json", "--timeout", "60s", *words]


class Program:
    """A program of the page while it runs. What it prints goes to a file."""

    running: ClassVar[list[Program]] = []

    def __init__(
        self, command: str, words: list[str], place: Path, cluster: Cluster, log: str = "", shares_log: bool = False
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
        """Waits for a line that begins so, and gives its rest."""
        begun = time.monotonic()
        while time.monotonic() - begun < PATIENCE_S:
            ended = self.process.poll() is not None
            text = self.output.read_text(encoding="utf-8", errors="replace")
            # A program may write a line in pieces.
            whole = text if ended else text[: text.rfind("\n") + 1]
            for line in whole.splitlines():
                if line.startswith(words):
                    return line.removeprefix(words).strip()
            if ended:
                break
            time.sleep(0.05)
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
