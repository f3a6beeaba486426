"""Lists or runs the trials. `run` calls this, and explains the options."""

from __future__ import annotations

import argparse
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

from engines import Docker, Engine, Kubernetes
from testbed import Failed
from testbed.manual import Scenario, fill, read_sections

HERE = Path(__file__).resolve().parent
# In the prose, a command that names none of our objects is only mentioned.
COMMAND = r"(?:kubectl|helm) [^`]*ringfence[^`]*|(?:admin|upgrade|docker|kubectl get) [^`]+"
# This trial has the default timeouts, which members miss if other trials take their processors.
ALONE = "ten-rolls"
# Ten rolls take about 35 minutes.
PATIENCE_S = 5400
# A trial that is told to end has this long to describe and delete its objects.
CLEAN_UP_S = 20

interrupted = threading.Event()


def load() -> dict[str, dict[str, Scenario]]:
    """Returns the trials of each engine. Exits if the manual has a command that none runs."""
    installing = read_sections(["docs/install.md"], COMMAND)
    sections = {
        "kubernetes": read_sections(["docs/kubernetes.md"], COMMAND),
        "docker": {anchor: one for anchor, one in installing.items() if "docker " in one.text},
    }
    return {engine: fill(HERE / f"{engine}.sh", sections[engine]) for engine in sections}


def execute(script: str, place: Path, environment: dict[str, str], log: Path) -> bool:
    with log.open("wb") as output:
        shell = subprocess.Popen(
            ["bash", "-c", script],
            cwd=place,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
    deadline = time.monotonic() + PATIENCE_S
    while shell.poll() is None and time.monotonic() < deadline and not interrupted.wait(0.5):
        pass
    for how in (signal.SIGTERM, signal.SIGKILL):
        with suppress(ProcessLookupError, subprocess.TimeoutExpired):
            os.killpg(shell.pid, how)
            shell.wait(CLEAN_UP_S)
    return shell.wait() == 0


def attempt(name: str, scenario: Scenario, engine: Engine, logs: Path) -> bool:
    if interrupted.is_set():
        return False
    log = logs / f"{name}.log"
    began = time.monotonic()
    print(f"the trial {name} begins, and writes {log}", flush=True)
    with tempfile.TemporaryDirectory(prefix="ringfence-trial-") as directory:
        environment = {**engine.furnish(Path(directory)), "TRIAL": name, "SUITE": str(HERE)}
        opening = f'source "$SUITE/checks.sh"\nsource "$SUITE/{engine.name}-helpers.sh"'
        script = f"{opening}\n{scenario.script}check_witness"
        passed = execute(script, Path(directory), environment, log)
    text = log.read_text(encoding="utf-8", errors="replace")
    outcome = f"passed; {text.splitlines()[-1]}" if passed else f"FAILED:\n{text[-20000:]}"
    print(f"after {time.monotonic() - began:.0f} s, the trial {name} {outcome}", flush=True)
    return passed


def run(engine: Engine, trials: dict[str, Scenario], logs: Path) -> list[str]:
    """Returns the names of the trials that failed."""
    if missing := [tool for tool in engine.tools if not shutil.which(tool)]:
        raise Failed(f"the trials of {engine.name} need {', '.join(missing)}")
    engine.prepare()
    logs.mkdir(parents=True, exist_ok=True)
    shared = [name for name in trials if name != ALONE]
    with ThreadPoolExecutor(engine.jobs) as pool:
        results = {name: pool.submit(attempt, name, trials[name], engine, logs) for name in shared}
    failed = [name for name, passed in results.items() if not passed.result()]
    if ALONE in trials and not attempt(ALONE, trials[ALONE], engine, logs):
        failed.append(ALONE)
    return failed


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("action", choices=["list", "run"])
    parser.add_argument("names", nargs="*")
    for option in ("--packages", "--last-packages", "--logs"):
        parser.add_argument(option, type=Path)
    for option in ("--context", "--load", "--docker"):
        parser.add_argument(option)
    parser.add_argument("--jobs", type=int)
    options = parser.parse_intermixed_args()

    every = load()
    known = [name for trials in every.values() for name in trials]
    if unknown := [name for name in options.names if name not in known]:
        sys.exit(f"no trial is named {unknown[0]}; choose from: {', '.join(known)}")
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: interrupted.set())
    failed = []
    for kind in (Docker, Kubernetes):
        wanted = options.names or known
        trials = {name: one for name, one in every[kind.name].items() if name in wanted}
        if options.action == "list":
            print("".join(f"{kind.name} {name}\n" for name in trials), end="")
        elif trials:
            failed += run(kind(options), trials, options.logs)
    if failed:
        sys.exit(f"to repeat the failed trials: tests/compat/containers/run {' '.join(failed)}")


if __name__ == "__main__":
    try:
        main()
    except Failed as error:
        sys.exit(str(error))
