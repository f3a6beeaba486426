"""Shared by the tests of `scripts/release test`. RELEASE names the directory of the packages."""

from __future__ import annotations

import contextlib
import os
import random
import shlex
import signal
import subprocess
import tempfile
import unittest
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

from testbed import Failed, until

ROOT = Path(__file__).resolve().parents[3]
RELEASE = Path(os.environ["RELEASE"])
# Long, so that a slow machine fails nothing.
PATIENCE_S = 300
NOBODY = ("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups")


def package(pattern: str) -> Path:
    (found,) = RELEASE.glob(pattern)
    return found


def attempt(*command: str | Path, **options: Any) -> subprocess.CompletedProcess[str]:
    options.setdefault("stdin", None if "input" in options else subprocess.DEVNULL)
    return subprocess.run(
        command, capture_output=True, text=True, timeout=PATIENCE_S, check=False, **options
    )


def succeeds(*command: str | Path, **options: Any) -> bool:
    return not attempt(*command, **options).returncode


def run(*command: str | Path, **options: Any) -> str:
    """Returns the output of a command that must succeed."""
    done = attempt(*command, **options)
    if done.returncode:
        raise AssertionError(
            f"{command} exited with {done.returncode}:\n{done.stdout}{done.stderr}"
        )
    return done.stdout


def refusal(*command: str | Path, **options: Any) -> str:
    """Returns the message of a command that must fail."""
    done = attempt(*command, **options)
    if not done.returncode:
        raise AssertionError(f"{command} succeeded:\n{done.stdout}")
    return done.stderr


def wait_for(what: str, condition: Callable[[], object]) -> None:
    until(what, condition, patience_s=PATIENCE_S)


def network() -> str:
    """Returns three bytes of loopback addresses whose ports no other test uses."""
    return f"127.{random.randint(1, 254)}.{random.randint(1, 254)}"


def inside(
    root: Path, user: str = "0:0", mounts: Mapping[str, Path] | None = None, writable: bool = True
) -> list[str]:
    """Returns the words that run a command in `root`. Only that command sees the mounts."""
    steps = [["mount", "--bind", str(root), str(root)]]
    for inner, outer in {"/dev": Path("/dev"), "/proc": Path("/proc"), **(mounts or {})}.items():
        point = root / inner.lstrip("/")
        if outer.is_dir():
            point.mkdir(parents=True, exist_ok=True)
        else:
            point.touch()
        steps.append(["mount", "--rbind", str(outer), str(point)])
    if not writable:
        steps.append(["mount", "-o", "remount,ro,bind", str(root)])
    steps.append(["exec", "chroot", f"--userspec={user}", str(root)])
    return ["unshare", "--mount", "sh", "-ec", "\n".join(map(shlex.join, steps)) + ' "$@"', "sh"]


class Process:
    """A program in the background, with its output in a file."""

    def __init__(self, command: Sequence[str | Path], log: Path) -> None:
        self.log = log
        with log.open("wb") as output:
            self.child = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
                start_new_session=True,
            )

    def output(self) -> str:
        return self.log.read_text(encoding="utf-8", errors="replace")

    def until(self, what: str, condition: Callable[[], object]) -> None:
        """Waits for the condition, and fails if the program exits first."""
        try:
            wait_for(what, lambda: self.child.poll() is not None or condition())
            if self.child.returncode is not None:
                raise Failed(f"it exited with {self.child.returncode} before {what}")
        except Failed as error:
            raise AssertionError(f"{error}:\n{self.output()[-4000:]}") from None

    def says(self, words: str) -> None:
        self.until(repr(words), lambda: words in self.output())

    def stop(self, how: signal.Signals = signal.SIGKILL) -> int:
        if self.child.poll() is None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.child.pid, how)
        return self.child.wait(PATIENCE_S)


class Case(unittest.TestCase):
    """A test with a temporary directory and loopback addresses of its own."""

    def setUp(self) -> None:
        temporary = tempfile.TemporaryDirectory(prefix="ringfence-packaging-")
        self.addCleanup(temporary.cleanup)
        self.directory = Path(temporary.name)
        self.directory.chmod(0o755)
        self.network = network()
        self.started = 0

    def start(self, *command: str | Path) -> Process:
        self.started += 1
        process = Process(command, self.directory / f"{self.started}.log")
        self.addCleanup(process.stop)
        return process

    def first_lock(self, server: Sequence[str | Path], client: Sequence[str | Path]) -> None:
        """Takes a lock with installed programs, and stops the server as a user would."""
        address = f"{self.network}.1:7601"
        process = self.start(*server, "--dev", "--client-listen", address)
        process.says("is ready on")
        lock = ("lock", "run", "first", "--ttl", "2m", "--", "printenv", "RINGFENCE_TOKEN")
        self.assertRegex(run(*client, "--endpoints", address, "--timeout=2m", *lock), r"^\d+\n$")
        self.assertEqual(process.stop(signal.SIGTERM), 0)

    def three_members(self, programs: Path) -> None:
        """Starts a local cluster with installed programs, kills a member and restarts it."""
        tool = programs / "ringfence-cluster"
        place = {"cwd": self.directory, "env": {"PATH": "/usr/bin:/bin"}}
        self.addCleanup(run, tool, "wipe", **place)
        run(tool, "up", "--free-ports", **place)
        for command, running in (("kill", 2), ("restart", 3)):
            run(tool, command, "1", **place)
            self.assertEqual(run(tool, "status", **place).count("running"), running)
        self.assertIn("`ringfence-cluster wipe`", refusal(tool, "up", "--nodes=5", **place))
