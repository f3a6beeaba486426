"""Runs the programs of docs/languages.md against a cluster whose members are killed.

What they say is compared with what the cluster has.

Arguments: the directory of the programs, a working directory, and any folders of docs/examples to
run instead of all.
"""

from __future__ import annotations

import re
import shutil
import signal
import sys
import time
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from page import Language, languages, over_http
from testbed import Cluster, Failed, Program
from workshop import Broken, Unavailable, Workshop, skip

ROOT = Path(__file__).resolve().parents[3]
STEPS = [str(step) for step in range(1, 11)]
TTL_S = 10
OURS = "ours, with token"
FIRST_STEP = "step 1 with token"
# How the programs are started that hold a lock by a request.
HOLDERS = {"hold.sh": "bash", "hold.py": "python3", "hold.mjs": "node", "hold.go": "go run"}


class Run:
    """The programs that can run here, beside each other, and what became of each check."""

    def __init__(self, workshop: Workshop) -> None:
        self.workshop = workshop
        self.ready: list[Language] = []
        # The programs that use etcd's client. They only take locks.
        self.by_etcd: list[Language] = []
        self.begun = time.monotonic()
        self.passed = self.failed = self.skipped = 0

    def prepare(self, found: list[Language]) -> None:
        """Sets all languages up at the same time."""
        with ThreadPoolExecutor() as pool:
            outcomes = [pool.submit(self.workshop.prepare, language) for language in found]
        for language, outcome in zip(found, outcomes):
            try:
                outcome.result()
                (self.by_etcd if language.name.endswith("-etcd") else self.ready).append(language)
            except Unavailable as why:
                self.skipped += 1
                skip(f"the {language.name} program: {why}")
            except Exception as why:
                self.fail(f"{language.name} is set up", why)

    def check(self, title: str, programs: dict[str, Program], holds: Callable[[str, Program], None]) -> None:
        """For each language, at the same time."""
        with ThreadPoolExecutor() as pool:
            outcomes = {name: pool.submit(holds, name, program) for name, program in programs.items()}
        for name, outcome in outcomes.items():
            if why := outcome.exception():
                self.fail(f"{name} {title}", why)
            else:
                self.passed += 1
                self.tell(f"ok: {name} {title}")
            programs[name].stop()

    def tell(self, words: str) -> None:
        print(f"{time.monotonic() - self.begun:5.0f} s  {words}", flush=True)

    def fail(self, title: str, why: BaseException) -> None:
        self.failed += 1
        expected = isinstance(why, (Failed, Broken))
        self.tell(f"FAILED: {title}: {why if expected else ''.join(traceback.format_exception(why))}")


def hold_over_http(run: Run, cluster: Cluster) -> None:
    """Each program ends well under its lock, and with an error when the lock is taken away."""
    kept = start_holders(run, cluster, "kept", work_s=5)
    robbed = start_holders(run, cluster, "robbed", work_s=1000)

    def notices(name: str, program: Program) -> None:
        cluster.ask("lock", "release", f"robbed-{name}", "--force", "--token", program.until(OURS))
        if not program.ended():
            raise Failed("it went on as if nothing had happened")

    def ends_well(name: str, program: Program) -> None:
        program.until(OURS)
        if program.ended():
            raise Failed(program.end())
        # Free at once, and not after the TTL.
        cluster.ask("lock", "run", f"kept-{name}", "--", "true")

    run.check("ended when its lock was taken away", robbed, notices)
    run.check("held a lock by a request", kept, ends_well)


def start_holders(run: Run, cluster: Cluster, lock: str, work_s: int) -> dict[str, Program]:
    place = run.workshop.directory / "http" / lock
    shutil.rmtree(place, ignore_errors=True)
    place.mkdir(parents=True)
    job = place / "job.sh"
    job.write_text(f'#!/bin/sh\necho "{OURS} $1"\nexec sleep {work_s}\n')
    job.chmod(0o755)
    programs = {}
    for name, text in over_http(ROOT / "docs/languages.md").items():
        starter = HOLDERS[name]
        if not shutil.which(starter.split()[0]):
            run.skipped += 1
            skip(f"{name} needs {starter}")
            continue
        lines = text.replace("nightly-job", f"{lock}-{name}").splitlines()
        lines = [line.replace("5", str(work_s), 1) if "Your work" in line else line for line in lines]
        text = "\n".join(lines).replace("127.0.0.1:7601", cluster.nodes()[0]["client_address"])
        (place / name).write_text(text + "\n")
        programs[name] = Program(f"{starter} {name}", [], place, cluster, f"{name}.log")
    return programs


def lock_by_etcd(run: Run, cluster: Cluster) -> None:
    """Each program writes under its token and frees the lock, and stops when the lock is taken away."""

    def start(lock: str, steps: int) -> dict[str, Program]:
        return {
            one.name: Program(one.program, [f"{lock}-{one.name}", str(steps)], run.workshop.place(one), cluster)
            for one in run.by_etcd
        }

    def writes(name: str, program: Program) -> None:
        token = program.until(OURS)
        if program.ended():
            raise Failed(program.end())
        value = cluster.ask("kv", "get", f"work/kept-{name}")[0]["value"]
        if value != f"{token} 3":
            raise Failed(f"its last write is `{value}`, with token {token}")
        if claims := cluster.ask("kv", "list", f"kept-{name}/"):
            raise Failed(f"it left its claim behind: {claims}")

    def stops(name: str, program: Program) -> None:
        # This works only if the printed token is the native one.
        cluster.ask("lock", "release", f"taken-{name}", "--force", "--token", program.until(OURS))
        if not program.ended() or not any("lost" in line for line in program.said()):
            raise Failed(program.end())

    run.check("wrote under its token", start("kept", 3), writes)
    run.check("stopped when its lock was taken away", start("taken", 10_000), stops)


def take_turns(run: Run, cluster: Cluster) -> None:
    """All want one lock, while one member after another is killed."""
    log = run.workshop.directory / "turns.log"
    log.unlink(missing_ok=True)
    programs = {
        one.name: Program(one.program, ["nightly"], run.workshop.place(one), cluster, str(log), shares_log=True)
        for one in run.ready
    }
    next(iter(programs.values())).until(FIRST_STEP)
    first = cluster.leader()
    for node in sorted((node["node"] for node in cluster.nodes()), key=lambda node: node != first):
        cluster.control("kill", str(node))
        cluster.leader()
        cluster.ask("kv", "put", "work/killed", str(node))
        cluster.control("restart", str(node))

    def finished(_: str, program: Program) -> None:
        if program.ended():
            raise Failed(program.end())

    run.check("held the lock, and gave way to the next", programs, finished)
    done = [(int(token), step) for step, token in re.findall(r"step (\d+) with token (\d+)", log.read_text())]
    tokens = sorted({token for token, _ in done})
    if len(tokens) != len(programs) or done != [(token, step) for token in tokens for step in STEPS]:
        run.fail("one after another, each with a greater token", Failed(str(done)))


def lose_locks(run: Run, cluster: Cluster) -> None:
    """Programs sleep while their lock is taken away, or the cluster falls silent. Then they stop by themselves."""

    def start(title: str) -> dict[str, Program]:
        programs = {}
        for language in run.ready:
            place = run.workshop.place(language)
            programs[language.name] = Program(language.program, [f"{title}-{language.name}"], place, cluster)
        return programs

    def doze(_: str, program: Program) -> None:
        program.until(FIRST_STEP)
        program.process.send_signal(signal.SIGSTOP)

    def stops(_: str, program: Program) -> None:
        program.process.send_signal(signal.SIGCONT)
        if not program.ended():
            raise Failed("it went on as if nothing had happened")

    def robbed(name: str, program: Program) -> None:
        # Don't wait for the other programs: a sleeper's lease would run out while they start.
        doze(name, program)
        cluster.ask("lock", "release", f"robbed-{name}", "--force", "--token", program.until(FIRST_STEP))
        stops(name, program)
        if not any("lost" in line for line in program.said()):
            raise Failed(program.end())

    run.check("stopped when its lock was taken away", start("robbed"), robbed)
    cut_off = start("cut-off")
    with ThreadPoolExecutor() as pool:
        for name, program in cut_off.items():
            pool.submit(doze, name, program)
    for node in cluster.nodes():
        cluster.control("pause", str(node["node"]))
    time.sleep(TTL_S)
    run.check("stopped when its lease was over, and nobody answered", cut_off, stops)


def main() -> None:
    # So that what was started is stopped then, too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    binaries = Path(sys.argv[1]).resolve()
    directory = Path(sys.argv[2]).resolve()
    run = Run(Workshop(directory, ROOT / "proto"))
    known = {language.name: language for language in languages(ROOT / "docs/languages.md")}
    if unknown := set(sys.argv[3:]) - known.keys():
        sys.exit(f"{min(unknown)} isn't one of {', '.join(known)}")
    run.prepare([known[name] for name in dict.fromkeys(sys.argv[3:] or known)])
    if ready := run.ready + run.by_etcd:
        run.tell(f"ready: {', '.join(language.name for language in ready)}")
        cluster = Cluster(binaries, directory / "cluster")
        try:
            cluster.start()
            hold_over_http(run, cluster)
            lock_by_etcd(run, cluster)
            if run.ready:
                take_turns(run, cluster)
                lose_locks(run, cluster)
        except Failed as why:
            run.fail("the cluster does as it is told", why)
        finally:
            Program.stop_all()
            cluster.control("wipe")
    print(f"{run.passed} passed, {run.failed} failed, {run.skipped} skipped")
    sys.exit(run.failed > 0)


if __name__ == "__main__":
    main()
