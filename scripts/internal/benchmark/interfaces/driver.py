"""Runs one of the programs of ../drivers, and turns its samples into figures.

A driver keeps its client for all turns. It reads a line for each, and ends with its input:

    WORKLOAD NAME CALLERS KEYS DURATION_US SETTLE_US

NAME is new in each turn, and names the locks or the watched prefix. The driver answers with a line
of microseconds: the turn's length, then every sample. It exits at its first error.
"""

from __future__ import annotations

import itertools
import os
import signal
import subprocess
import threading
from contextlib import suppress
from pathlib import Path

from testbed import plain_environment

from ..measuring import TICKS, NoResult, machine_time, used
from ..systems.system import System
from ..turns import Figures
from .catalogue import Row

# A turn that takes this much longer than planned has hung.
OVERRUN_S_MAX = 60
# etcd serves a watch that begins in the past only every 100 ms, and its waiters use such watches.
SETTLE_MS_MIN = 120
NUMBERS = itertools.count()


class Driver:
    def __init__(self, command: list[str], system: System, settle_ms: float) -> None:
        self.command = command
        self.system = system
        self.settle_ms = settle_ms
        self.log = system.home / "driver.log"
        self.process: subprocess.Popen[str] | None = None

    def start(self) -> subprocess.Popen[str]:
        with self.log.open("w") as log:
            return subprocess.Popen(
                self.command,
                # The developer's own settings and logins must reach no client.
                env=plain_environment() | {"XDG_CONFIG_HOME": str(self.system.home.resolve())},
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                text=True,
                start_new_session=True,
            )

    def stop(self) -> None:
        if self.process:
            with suppress(BrokenPipeError), self.process:
                kill(self.process)
            self.process = None

    def run(self, row: Row, seconds: float) -> Figures:
        """Measures one turn. After a failure, the next turn starts the program again."""
        process = self.process = self.process or self.start()
        settle_us = round(1000 * (SETTLE_MS_MIN + self.settle_ms * row.callers))
        words = [row.workload, f"turn{next(NUMBERS)}", row.callers, row.keys]
        line = " ".join(map(str, [*words, round(seconds * 1e6), settle_us]))
        before = self.counters(process)
        numbers = ask(process, line, seconds + OVERRUN_S_MAX)
        if len(numbers) < 2:
            self.stop()
            said = self.log.read_text(errors="replace").strip()[-1000:]
            raise NoResult(f"{self.system.name} {row}: {said or 'no result in time'}")
        spent = [now - then for now, then in zip(self.counters(process), before)]
        server_s, client_s, ticks, stolen_ticks = spent
        took_us, *samples = numbers
        return figures_of(row, took_us, samples) | {
            "cpu_us_per_op": server_s * 1e6 / len(samples),
            "client_cpu_us_per_op": client_s * 1e6 / len(samples),
            "stolen": stolen_ticks / max(1, ticks),
        }

    def counters(self, process: subprocess.Popen[str]) -> list[float]:
        """Returns the CPU seconds of the servers and of the client, and the machine's ticks."""
        fields = Path(f"/proc/{process.pid}/stat").read_text().rsplit(")", 1)[1].split()
        with_children_s = sum(map(int, fields[11:15])) / TICKS
        return [used(self.system.pids)[0], with_children_s, *machine_time()]


def kill(process: subprocess.Popen[str]) -> None:
    """Also ends the commands that the shell's driver has started."""
    with suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)


def ask(process: subprocess.Popen[str], line: str, timeout_s: float) -> list[int]:
    assert process.stdin and process.stdout
    alarm = threading.Timer(timeout_s, kill, [process])
    alarm.start()
    try:
        print(line, file=process.stdin, flush=True)
        return list(map(int, process.stdout.readline().split()))
    except BrokenPipeError:
        return []
    finally:
        alarm.cancel()


def figures_of(row: Row, took_us: int, samples: list[int]) -> Figures:
    ordered = sorted(samples)
    # The time in which a queue forms isn't part of any hand-off.
    counted_us = sum(samples) if row.workload == "handoff" else took_us
    return {
        "ops": len(samples),
        "errors": 0,
        "ops_per_s": len(samples) * 1e6 / counted_us,
        "p50_ms": ordered[len(ordered) // 2] / 1000,
        "p99_ms": ordered[len(ordered) * 99 // 100] / 1000,
    }
