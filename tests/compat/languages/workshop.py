"""Makes the programs ready to run, each in a directory of its own, by the commands that the page says."""

from __future__ import annotations

import fcntl
import hashlib
import os
import re
import shutil
import subprocess
from pathlib import Path

from page import Language

# What package managers say where their registry can't be reached.
UNREACHABLE = re.compile(
    r"ENOTFOUND|EAI_AGAIN|ECONNREFUSED|ECONNRESET|ETIMEDOUT|dial tcp|Unknown host|Could not transfer artifact"
    r"|Temporary failure in name resolution|Failed to establish a new connection|Read timed out"
)
SETUP_S_MAX = 900
# What comes with a toolchain anyway.
CHECKS = {"go": ['test -z "$(gofmt -l main.go)"', "go vet"]}


class Unavailable(Exception):
    """A toolchain isn't there, or its registry can't be reached."""


class Broken(Exception):
    """What the page says doesn't work."""


def skip(reason: str) -> None:
    """Reports a test that can't run. `scripts/test` lists it again at its end."""
    print(f"skipped: {reason}", flush=True)
    if report := os.environ.get("TEST_REPORT"):
        with open(report, "a", encoding="utf-8") as file:
            print(f"skipped: {reason}", file=file)


def need(*tools: str) -> None:
    for tool in tools:
        if not shutil.which(tool):
            raise Unavailable(f"{tool} isn't installed")


class Workshop:
    def __init__(self, directory: Path, protocol: Path) -> None:
        self.directory = directory
        self.protocol = protocol
        self.tools = directory / "tools"
        self.environment = {**os.environ, "PATH": f"{os.environ['PATH']}:{self.tools}"}

    def place(self, language: Language) -> Path:
        return self.directory / language.name

    def prepare(self, language: Language) -> None:
        """Does what the page says, unless it was done already for the same words and the same protocol."""
        place, stamp = self.place(language), self.stamp(language)
        done = place / "done"
        if done.exists() and done.read_text(encoding="utf-8") == stamp:
            return
        words = [command.split()[0] for command in [*language.setup, language.program]]
        if "protoc" in words:
            self.provide_protoc()
        for word in words:
            if "/" not in word and word != "export" and not shutil.which(word, path=self.environment["PATH"]):
                raise Unavailable(f"no {word} here")
        shutil.rmtree(place, ignore_errors=True)
        shutil.copytree(self.protocol, place / "proto")
        for name, text in language.files.items():
            (place / name).parent.mkdir(parents=True, exist_ok=True)
            (place / name).write_text(text, encoding="utf-8")
        self.do([*language.setup, *CHECKS.get(language.name.split("-")[0], [])], place)
        done.write_text(stamp, encoding="utf-8")

    def once(self, name: str, commands: list[str], inputs: str = "") -> Path:
        """Runs the commands in the directory `name`, unless they ran there with the same inputs."""
        place = self.directory / name
        done, stamp = place / "done", repr((commands, inputs))
        self.directory.mkdir(parents=True, exist_ok=True)
        with (self.directory / f"{name}.lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if not done.exists() or done.read_text(encoding="utf-8") != stamp:
                shutil.rmtree(place, ignore_errors=True)
                place.mkdir()
                self.do(commands, place)
                done.write_text(stamp, encoding="utf-8")
        return place

    def do(self, commands: list[str], place: Path) -> None:
        log = place / "setup.log"
        with log.open("wb") as output:
            code = subprocess.run(
                ["bash", "-c", "\n".join(["set -ex", *commands])],
                cwd=place,
                env=self.environment,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
                timeout=SETUP_S_MAX,
                check=False,
            ).returncode
        said = log.read_text(encoding="utf-8", errors="replace")
        if code and UNREACHABLE.search(said):
            raise Unavailable("its registry can't be reached")
        if code:
            raise Broken(f"these commands fail:\n{said[-3000:]}")

    def stamp(self, language: Language) -> str:
        words = [str(language)]
        words += [file.read_text(encoding="utf-8") for file in sorted(self.protocol.rglob("*.proto"))]
        return hashlib.sha256("\0".join(words).encode()).hexdigest()

    def provide_protoc(self) -> None:
        """Installs the protoc of Python's gRPC tools if the system has none."""
        if shutil.which("protoc"):
            return
        self.tools.mkdir(parents=True, exist_ok=True)
        self.do(["python3 -m venv venv", "venv/bin/pip install grpcio-tools==1.85.1"], self.tools)
        protoc = self.tools / "protoc"
        protoc.write_text(f'#!/bin/sh\nexec "{self.tools}/venv/bin/python" -m grpc_tools.protoc "$@"\n')
        protoc.chmod(0o755)
