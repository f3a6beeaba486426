"""Runs steps in their lanes, shows their output one step at a time, and sums up."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from step import Lane, Step

POLL_S = 0.05
# An interrupted step has this long to stop its clusters and remove its networks.
CLEAN_UP_S = 30
FUNCTIONS = {"install": "install.sh", "verify": "verify.sh", "systems": "systems.sh"}
HERE = Path(__file__).resolve().parent


def say(text: str) -> None:
    print(text, flush=True)


class Job:
    """One step of a run."""

    def __init__(self, step: Step, logs: Path, strict: bool) -> None:
        self.step, self.strict = step, strict
        self.log = logs / f"{step.name.replace('/', '-')}.log"
        # Tests append `skipped: …` and `failed: …` lines to this file.
        self.report = self.log.with_suffix(".report")
        self.process: subprocess.Popen[bytes] | None = None
        self.ended = False
        # Why the step has failed. Empty if it hasn't.
        self.failure = ""
        self.notes: list[str] = []
        self.begun = self.wall_s = self.cpu_s = 0.0
        self.shown_bytes = 0

    def start(self) -> None:
        self.report.write_bytes(b"")
        functions = HERE / FUNCTIONS.get(self.step.tier, "test.sh")
        script = f'source "$0" || exit; set +e; {self.step.command}'
        nice = ["nice", "-n", "15"] if self.step.lane is Lane.IDLE else []
        self.begun = time.monotonic()
        with self.log.open("wb") as log:
            self.process = subprocess.Popen(
                [*nice, "bash", "-c", script, functions],
                env={**os.environ, "TEST_REPORT": str(self.report)},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                # Not a session: Linux shares the processors equally between sessions, whatever
                # `nice` says.
                preexec_fn=os.setpgrp,
            )

    def is_running(self) -> bool:
        return self.process is not None and not self.ended

    def send(self, number: int) -> None:
        """Signals the step and its children."""
        assert self.process
        with suppress(ProcessLookupError, PermissionError):
            os.killpg(self.process.pid, number)

    def collect(self) -> bool:
        """If the step has ended, takes its result, and kills the children that it has left."""
        assert self.process
        pid, status, usage = os.wait4(self.process.pid, os.WNOHANG)
        if not pid:
            return False
        self.send(signal.SIGKILL)
        code = self.process.returncode = os.waitstatus_to_exitcode(status)
        self.wall_s, self.cpu_s = time.monotonic() - self.begun, usage.ru_utime + usage.ru_stime
        self.notes = sorted(set(self.report.read_text("utf-8", "replace").splitlines()))
        if code:
            self.failure = self.failure or (f"exit code {code}" if code > 0 else f"signal {-code}")
        elif self.has_note("failed: "):
            self.failure = self.failure or "a test failed"
        elif self.strict and self.has_note("skipped: "):
            self.failure = self.failure or "a test was skipped"
        self.ended = True
        return True

    def has_note(self, kind: str) -> bool:
        return any(note.startswith(kind) for note in self.notes)

    def give_up(self, why: str) -> None:
        self.ended, self.failure = True, why

    def result(self) -> str:
        if self.failure:
            return f"FAILED: {self.failure}"
        return "ok, with skips" if self.has_note("skipped: ") else "ok"

    def show_new_output(self) -> None:
        if self.process:
            with self.log.open("rb") as log:
                log.seek(self.shown_bytes)
                self.shown_bytes += sys.stdout.buffer.write(log.read())
            sys.stdout.buffer.flush()


class Run:
    """With `strict`, a skip fails its step."""

    def __init__(self, steps: list[Step], logs: Path, strict: bool) -> None:
        logs.mkdir(parents=True, exist_ok=True)
        self.jobs = [Job(step, logs.resolve(), strict) for step in steps]
        self.unshown = list(self.jobs)
        self.followed: Job | None = None
        self.interrupts: list[int] = []
        self.begun = time.monotonic()

    def run(self) -> None:
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            # `nohup` ignores SIGHUP on purpose.
            if number != signal.SIGHUP or signal.getsignal(number) != signal.SIG_IGN:
                signal.signal(number, lambda got, _: self.interrupts.append(got))
        try:
            while self.unshown and not self.interrupts:
                self.advance()
                self.show()
                time.sleep(POLL_S)
        finally:
            self.stop()
        self.show()

    def advance(self) -> None:
        for nth, job in enumerate(self.jobs):
            if job.is_running():
                job.collect()
            if job.process or job.ended:
                continue
            earlier = [other for other in self.jobs[:nth] if not other.ended]
            if any(
                one.step.lane is job.step.lane or job.step.waits_for(one.step) for one in earlier
            ):
                continue
            failed = [one.step.name for one in self.jobs if one.failure]
            if lacking := [name for name in job.step.needs if name in failed]:
                job.give_up(f"it needs {', '.join(lacking)}")
            else:
                job.start()

    def stop(self) -> None:
        """Ends the running steps as Ctrl-C does. A second interrupt kills them at once."""
        for job in self.jobs:
            if job.is_running():
                job.failure = "interrupted"
                job.send(signal.SIGINT)
            elif not job.ended:
                job.give_up("not run")
        deadline = time.monotonic() + CLEAN_UP_S
        while running := [job for job in self.jobs if job.is_running() and not job.collect()]:
            if len(self.interrupts) > 1 or time.monotonic() > deadline:
                for job in running:
                    job.send(signal.SIGKILL)
            time.sleep(POLL_S)

    def show(self) -> None:
        """Follows one step as it runs. The others' output waits until that step has ended."""
        while True:
            if not self.followed:
                begun = [job for job in self.unshown if job.ended or job.process]
                if not begun:
                    return
                self.followed = min(
                    begun, key=lambda job: (not job.ended, job.step.lane is Lane.IDLE)
                )
                say(f"==> {self.followed.step.name}")
            job = self.followed
            job.show_new_output()
            if not job.ended:
                return
            say(f"==> {job.step.name}: {job.result()}, {job.wall_s:.0f} s")
            self.unshown.remove(job)
            self.followed = None

    def print_times(self) -> None:
        """CPU time lacks the processes that a step detaches, such as a local cluster's members."""
        say(f"\n{'step':26}{'lane':11}{'start s':>8}{'wall s':>8}{'CPU s':>8}  result")
        for job in self.jobs:
            start = job.begun - self.begun if job.process else 0
            times = f"{start:8.0f}{job.wall_s:8.0f}{job.cpu_s:8.0f}"
            say(f"{job.step.name:26}{job.step.lane.name.lower():11}{times}  {job.result()}")
        cpu_s = sum(job.cpu_s for job in self.jobs)
        say(f"{'all':45}{time.monotonic() - self.begun:8.0f}{cpu_s:8.0f}\n")

    def conclude(self, repeat: Callable[[list[str]], str]) -> int:
        """Lists skips and failures, and returns the exit code. `repeat` builds a command line."""
        for job in self.jobs:
            for note in job.notes:
                say(note)
        failed = [job.step.name for job in self.jobs if job.failure]
        if failed:
            say(f"The logs are in {self.jobs[0].log.parent}. To repeat the failed steps:")
            say(f"  {repeat(failed)}")
        say(f"{len(self.jobs) - len(failed)} passed, {len(failed)} failed")
        return 128 + self.interrupts[0] if self.interrupts else int(bool(failed))
