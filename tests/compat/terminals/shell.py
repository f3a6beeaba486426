"""An interactive shell in a pseudo-terminal, and the processes that come from it."""

from __future__ import annotations

import os
import select
import signal
import subprocess
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class Process:
    id: int
    parent: int
    group: int
    is_stopped: bool
    words: tuple[str, ...]

    def send(self, number: int) -> None:
        with suppress(ProcessLookupError):
            os.kill(self.id, number)


class Shell:
    """Its directory identifies its descendants, whatever their user, session or parent."""

    def __init__(self, directory: Path, environment: dict[str, str]) -> None:
        self.directory = directory
        self.screen = ""
        self.terminal, other_end = os.openpty()
        self.is_open = True
        settings = {"PS1": "$ ", "TERM": "vt100", "HISTFILE": "", "LESS": "", "LESSHISTFILE": "-"}
        # The test itself may have inherited ignored signals, as under `nohup`.
        command = "env --default-signal setsid --ctty bash --norc --noprofile --noediting -i"
        self.process = subprocess.Popen(
            command.split(),
            cwd=directory,
            env=environment | settings,
            stdin=other_end,
            stdout=other_end,
            stderr=other_end,
        )
        os.close(other_end)

    def type(self, keys: str) -> None:
        os.write(self.terminal, keys.encode())

    def read(self) -> str:
        """Returns all output so far. A terminal that nobody reads would block its writers."""
        with suppress(OSError):
            while self.is_open and select.select([self.terminal], [], [], 0)[0]:
                self.screen += os.read(self.terminal, 65536).decode(errors="replace")
        return self.screen

    def foreground(self) -> int:
        return os.tcgetpgrp(self.terminal)

    def has_terminal(self) -> bool:
        return self.foreground() == self.process.pid

    def descendants(self) -> list[Process]:
        """Zombies have no directory, so they don't count."""
        found = []
        for name in filter(str.isdigit, os.listdir("/proc")):
            with suppress(OSError):
                if os.readlink(f"/proc/{name}/cwd") == str(self.directory):
                    stat = Path(f"/proc/{name}/stat").read_text(errors="replace")
                    state, parent, group = stat.rpartition(")")[2].split()[:3]
                    words = tuple(Path(f"/proc/{name}/cmdline").read_text().split("\0")[:-1])
                    found.append(Process(int(name), int(parent), int(group), state == "T", words))
        return [process for process in found if process.id != self.process.pid]

    def hang_up(self) -> None:
        if self.is_open:
            self.is_open = False
            os.close(self.terminal)

    def close(self) -> None:
        self.process.kill()
        self.process.wait()
        while left := self.descendants():
            for process in left:
                process.send(signal.SIGKILL)
        self.hang_up()
