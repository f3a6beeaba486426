"""Runs the manual's commands on stand-ins for machines. `scripts/manual --help` describes them."""

from __future__ import annotations

import contextlib
import os
import random
import re
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from testbed import free_port

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
# Long, so that a slow machine fails nothing.
PATIENCE_S = 600
PORTS = [str(first + node) for first in (7601, 7611, 7621, 7631, 7641) for node in range(3)]
PATH_START = r"""(?<![\w.~}/*])(?<!\w")"""
# The page's commands are meant for root. None may reach this machine's files or another host.
OUTSIDE = re.compile(PATH_START + r"/(?!dev/(?:null|stdin)|bin/sh|CN=)\w+|\bsudo\b|example\.\w+")
TOOLS = ("curl", "openssl", "flock")


def skip(reason: str) -> None:
    """Reports a test that can't run. `scripts/test` lists it again at its end."""
    print(f"skipped: {reason}", flush=True)
    if report := os.environ.get("TEST_REPORT"):
        with open(report, "a", encoding="utf-8") as file:
            print(f"skipped: {reason}", file=file)


def blocks(page: str) -> str:
    text = (ROOT / page).read_text(encoding="utf-8")
    return "".join(re.findall(r"^```sh\n(.*?)^```", text, re.MULTILINE | re.DOTALL))


class Sandbox:
    """A temporary checkout with built programs, a home, and the machines rf1 to rf8."""

    def __init__(self, directory: Path, programs: Path) -> None:
        self.directory = directory
        self.checkout = directory / "checkout"
        # Other tests use 127.0.0.1, so they can't take a port while a member restarts.
        network = f"127.{random.randint(1, 254)}.{random.randint(1, 254)}"
        self.hosts = [f"{network}.{number}" for number in range(1, 9)]
        # No certificate names this address, as none names 127.0.0.1 in production.
        self.localhost = f"{network}.100"
        self.ports = {usual: str(free_port(self.hosts[0])) for usual in PORTS}
        self.environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(directory / "home"),
            "TMPDIR": str(directory),
            "MACHINES": str(directory),
        }
        (directory / "home").mkdir()
        for host in self.hosts:
            for folder in ("usr/bin", "etc/systemd/system", "etc/cron.hourly", "var/tmp"):
                (directory / host / folder).mkdir(parents=True)
        for folder in ("scripts", "cluster"):
            shutil.copytree(ROOT / folder, self.checkout / folder)
        for pattern in ("cluster/local/*.toml", "cluster/systemd/*"):
            for file in self.checkout.glob(pattern):
                file.write_text(self.localise(file.read_text(encoding="utf-8")), encoding="utf-8")
        (self.checkout / "target/debug").mkdir(parents=True)
        for name in ("ringfenced", "ringfence", "ringfence-cluster", "examples"):
            (self.checkout / "target/debug" / name).symlink_to(programs / name)

    def localise(self, text: str) -> str:
        """Substitutes hosts, ports and system directories."""
        text = text.replace("127.0.0.1", self.localhost).replace("0.0.0.0", "$host")
        text = text.replace("=DNS:", "=IP:")
        text = re.sub(r"rf([1-8])\.example\.net", lambda rf: self.hosts[int(rf[1]) - 1], text)
        text = re.sub(r"\b76\d\d\b", lambda port: self.ports[port[0]], text)
        return re.sub(PATH_START + r"/(etc|run|usr|var)/", r"./\1/", text)

    def run(self, script: str, expected: list[str]) -> str:
        """Exits unless all commands succeed and each pattern matches a line of their output."""
        script = self.localise(script)
        if outside := OUTSIDE.findall(script):
            sys.exit(f"these have no substitute, so nothing was run: {outside}")
        log = self.directory / "output"
        with log.open("wb") as output:
            shell = subprocess.Popen(
                ["bash", "-c", f'source "$1"\n{script}', "bash", str(HERE / "stand-ins.sh")],
                cwd=self.checkout,
                env=self.environment,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
                start_new_session=True,
            )
        try:
            # After a signal too, the output below shows where the commands hung.
            with contextlib.suppress(subprocess.TimeoutExpired, SystemExit, KeyboardInterrupt):
                shell.wait(PATIENCE_S)
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(shell.pid, signal.SIGKILL)
        code = shell.wait()
        text = log.read_text(encoding="utf-8", errors="replace")
        missing = [line for line in expected if not re.search(f"^{line}$", text, re.MULTILINE)]
        if code or missing:
            for file in self.directory.glob("*/server.log"):
                print(file.read_text(encoding="utf-8", errors="replace")[-2000:], flush=True)
            sys.exit(f"{text}\nexit code {code}; missing output: {missing}")
        for reason in sorted(set(re.findall(r"skipped: (.*)", text))):
            skip(f"a command of the manual: {reason}")
        return text


@contextlib.contextmanager
def temporary_sandbox(programs: Path) -> Iterator[Sandbox]:
    # Exiting by an exception stops the servers.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    directory = Path(tempfile.mkdtemp(prefix="ringfence-manual-"))
    try:
        yield Sandbox(directory, programs.resolve())
    finally:
        # Killed servers may still be closing their files.
        shutil.rmtree(directory, ignore_errors=True)
