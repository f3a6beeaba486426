"""One job under a lock, and a rival who waits for that lock."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import TypeVar

from shell import Process, Shell
from testbed import same, until
from testbed.members import Members
from testbed.proxy import Proxy

T = TypeVar("T")

TOOLS = [("ringfence",), ("flock",)]
# The worker doesn't fork, so its own state shows whether it works. The rival writes to `steps` too.
WORKER = """exec 9<>pause
[[ $1 != notes ]] || for name in TERM CONT WINCH; do trap "echo $name >>signals" $name; done
[[ $1 != handles ]] || trap 'exit 3' INT
[[ $1 != prints ]] || seq 100
echo "$RINGFENCE_LOCK" >>began
until [[ -e end ]]; do
    echo step >>steps
    [[ $1 != prints ]] || echo step
    read -r -t 0.02 -u 9
done
exit 0"""
# The reader asks only on request, so that each case decides when the terminal is needed.
READER = """[[ $1 != catches ]] || trap 'kill $!; exit 130' INT
./work &
until [[ -e ask || -e end ]]; do read -r -t 0.02 <>pause; done
[[ -e end ]] || while read -r line </dev/tty && echo "$line" >>answers && [[ $line != last ]]; do
    :
done
wait"""


class Trial:
    """The job's own connection runs through `proxy`. `tool` is the command that takes the lock."""

    def __init__(self, home: Path, members: Members, cleanups: ExitStack, tool: str) -> None:
        self.home = home
        self.members = members
        self.cleanups = cleanups
        self.tool = tool
        self.lock = home.name
        self.proxy = Proxy(members.ports)
        cleanups.callback(self.proxy.close)
        for name, text in (("work", WORKER), ("reader", READER)):
            (home / f"{name}.sh").write_text(text)
            # Another thread's child may still have this file open, so the kernel can't execute it.
            (home / name).symlink_to("../launch")
        os.mkfifo(home / "pause")
        for name in ("began", "steps", "answers", "signals", "code", "pause"):
            (home / name).touch()
            (home / name).chmod(0o666)
        home.chmod(0o755)
        path = f"{home.parent}:{os.environ['PATH']}"
        variables = {"PATH": path, "RINGFENCE_ENDPOINTS": self.proxy.addresses[0]}
        self.shell = Shell(home, members.environment | variables)
        cleanups.callback(self.shell.close)
        self.steps_beside_rival = 0

    def start(self, caller: str, command: str, workers: int, options: str) -> None:
        def prefix(lock: str) -> str:
            if self.tool == "flock":
                return f"flock {lock}"
            value = "--value v" if self.tool == "elect" else ""
            verb = "once" if self.tool == "once" else f"{self.tool} run"
            shares = "--shares 1" if self.tool == "shards" else ""
            return f"ringfence {verb} {lock} {value} {shares} {options} --"

        command = command.replace("INNER", prefix(f"{self.lock}-inner"))
        self.shell.type(caller.replace("RUN", f"{prefix(self.lock)} {command}") + "\n")
        self.until("all workers begin", lambda: len(self.lines("began")) == workers)
        self.start_rival()

    def start_rival(self) -> None:
        work = ["sh", "-c", f"echo rival >>{self.home}/steps; exec cat"]
        if self.tool == "flock":
            command = ["flock", str(self.home / self.lock), *work]
        else:
            [lock] = set(self.lines("began")) if self.tool == "shards" else [self.lock]
            command = [os.environ["RINGFENCE_CLI"], "lock", "run", lock, "--ttl=1h", "--", *work]
        environment = self.members.environment | self.members.operator
        rival = subprocess.Popen(
            command, env=environment, stdin=subprocess.PIPE, start_new_session=True
        )
        self.cleanups.callback(rival.wait)
        self.cleanups.callback(rival.terminate)
        if rival.stdin:
            self.cleanups.callback(rival.stdin.close)
        if self.tool in ("lock", "elect", "once"):
            self.until("the rival waits", lambda: len(self.members.queue(self.lock)) == 2)

    def until(self, what: str, probe: Callable[[], T | None]) -> T:
        def read_and_probe() -> T | None:
            self.shell.read()
            return probe()

        return until(what, read_and_probe, pause_s=0.05, patience_s=60)

    def lines(self, name: str) -> list[str]:
        return (self.home / name).read_text().splitlines()

    def touch(self, name: str) -> None:
        (self.home / name).touch()

    def has(self, name: str) -> bool:
        return (self.home / name).exists()

    def running(self, word: str) -> list[Process]:
        """Returns the processes whose first argument is `word`."""
        return [one for one in self.shell.descendants() if one.words[1:2] == (word,)]

    def workers(self) -> list[Process]:
        return self.running("./work.sh")

    def holders(self) -> list[Process]:
        """Returns the processes that hold a lock, the outermost first."""
        tools = [one for one in self.shell.descendants() if one.words[:1] in TOOLS]
        holders = [one for one in tools if any(self.lock in word for word in one.words)]
        return sorted(holders, key=lambda one: self.lock not in one.words)

    def holder(self) -> Process:
        return self.until("the holder runs", self.holders)[0]

    def guards(self) -> list[Process]:
        return self.running("__guard")

    def until_it_works(self) -> None:
        """Waits for more steps, which the job must take under its lock."""
        steps = len(self.lines("steps"))
        self.until("the job works", lambda: len(self.lines("steps")) > steps + 5)
        same("the rival has the lock", "rival" in self.lines("steps"), False)

    def until_it_answers(self, line: str) -> None:
        self.touch("ask")
        self.shell.type(f"{line}\n")
        self.until(f"the job reads `{line}`", lambda: line in self.lines("answers"))

    def until_suspended(self) -> None:
        def is_suspended() -> bool:
            # A reader that hasn't stopped yet would take the line that is meant for the shell.
            job = self.holders() + self.running("./reader.sh") + self.workers()
            return all(one.is_stopped for one in job)

        self.until("the job is suspended", is_suspended)
        self.until("the shell has the terminal", self.shell.has_terminal)

    def until_rival_holds(self) -> None:
        self.until("the rival gets the lock", lambda: "rival" in self.lines("steps"))

    def until_workers_end(self) -> None:
        self.until("the workers end", lambda: not self.workers())

    def count_steps_beside_rival(self) -> int:
        self.until_rival_holds()
        steps = self.lines("steps")
        return len(steps) - 1 - steps.index("rival")

    def until_all_end(self, is_orderly: bool = True) -> None:
        """An orderly end precedes the release. The guard only races with the lease."""
        self.until("all processes end", lambda: not self.shell.descendants())
        self.steps_beside_rival = self.count_steps_beside_rival()
        if is_orderly:
            same("steps beside the rival", self.steps_beside_rival, 0)

    def exit_code(self) -> int:
        """Returns the shell's `$?`."""
        self.until("the shell has the terminal", self.shell.has_terminal)
        self.shell.type("echo $? >code\n")
        return int(self.until("the shell answers", lambda: self.lines("code"))[0])

    def finish(self) -> None:
        """Lets a job that holds its lock come to its own end."""
        self.until_it_works()
        if self.has("ask") and "last" not in self.lines("answers"):
            self.until_it_answers("last")
        self.touch("end")
        self.until_all_end()
