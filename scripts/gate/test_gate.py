"""Tests the table, the selection of steps and the runner. `scripts/verify gate` runs this."""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import unittest
from collections.abc import Callable
from pathlib import Path

import selection
from step import TURNS, matches
from table import STEPS

HERE = Path(__file__).resolve().parent
# Long, so that a slow machine fails nothing.
PATIENCE_S = 300
CHECKS = [step for step in STEPS if step.tier not in ("install", "build")]


def selected_by(path: str) -> set[str]:
    return {step.name for step in STEPS if step.turn is not None and step.reads(path)}


class Table(unittest.TestCase):
    def setUp(self) -> None:
        # A source archive has no repository.
        self.files = selection.files() or [
            f"{folder}/{name}"[2:]
            for folder, _, names in os.walk(".")
            for name in names
            if not folder.startswith(("./target", "./.ringfence"))
        ]

    def test_every_tracked_file_is_the_input_of_a_step(self) -> None:
        unread = [path for path in self.files if not any(step.reads(path) for step in CHECKS)]
        self.assertEqual(unread, [])

    def test_every_input_exists(self) -> None:
        for pattern in {pattern for step in STEPS for pattern in step.inputs}:
            self.assertTrue(any(matches(pattern, path) for path in self.files), pattern)
            self.assertFalse(matches(pattern, "any/file"), pattern)

    def test_a_step_stands_below_those_that_it_waits_for(self) -> None:
        for nth, step in enumerate(STEPS):
            above = {other.name for other in STEPS[:nth]}
            self.assertNotIn(step.name, above)
            self.assertLessEqual({*step.needs, *step.after}, above, step.name)
            self.assertEqual([one.name for one in STEPS[nth:] if step.waits_for(one)], [])
        installs = {step.name for step in STEPS if step.tier == "install"}
        self.assertEqual({step.installs for step in STEPS}, installs)

    def test_a_change_of_the_redis_protocol_selects_its_suites(self) -> None:
        selected = selected_by("src/protocols/redis/lib.rs")
        self.assertIn("redis", selected)
        self.assertFalse(selected & {"zookeeper", "page", "packages", "release"})
        self.assertIn("redis-seeds", {step.name for step in CHECKS if step.turn is None})

    def test_a_change_of_the_engine_selects_no_suite_of_other_peoples_clients(self) -> None:
        expected = {"broken-disk", "determinism", "overload", "torture"}
        self.assertEqual(selected_by("src/engine/raft/lib.rs"), expected)

    def test_every_run_guards_the_safety_promises(self) -> None:
        guards = {"seeds", "simulation", "slow-rust", "test-tools", "clients"}
        guards |= {step.name for step in STEPS if step.tier in ("verify", "default")}
        self.assertLessEqual(guards, {step.name for step in STEPS if step.turn is None})

    def test_some_step_runs_each_part_of_the_clients_suite(self) -> None:
        main = Path("tests/compat/clients/main.py").read_text(encoding="utf-8")
        [parts] = re.findall(r"^PARTS = \[(.*?)\]", main, re.MULTILINE | re.DOTALL)
        commands = [step.command for step in STEPS if "languages clients" in step.command]
        self.assertLessEqual(set(re.findall(r"\w+", parts)), set(" ".join(commands).split()))

    def test_every_step_has_a_turn_that_comes(self) -> None:
        for step in CHECKS:
            runs = [selection.decide(step, "same", "same", turn)[0] for turn in range(TURNS)]
            self.assertIn(True, runs, step.name)


class Fake(unittest.TestCase):
    """Runs main.py in a repository of its own, with a table of small steps."""

    def setUp(self) -> None:
        self.root = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, self.root)
        shutil.copytree(HERE, self.root / "gate")
        (self.root / ".ci").mkdir()
        self.write(".gitignore", "/target/\n")
        for tier in ("install", "verify", "test"):
            self.write(f"gate/{tier}.sh", "await() { until [[ -e $1 ]]; do sleep 0.02; done; }")
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(self.root)}

    def write(self, path: str, text: str) -> None:
        (self.root / path).write_text(text, encoding="utf-8")

    def table(self, *steps: str) -> None:
        head = "from step import *\nNATIVE, SIMULATED, TOOLS, IDLE, REAL = Lane\n"
        self.write("gate/table.py", f"{head}STEPS = [{', '.join(f'Step({s})' for s in steps)}]")

    def start(self, *words: str) -> subprocess.Popen[str]:
        command = [sys.executable, "-B", "gate/main.py", *words]
        process = subprocess.Popen(
            command,
            cwd=self.root,
            env=self.environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        self.addCleanup(process.wait)
        self.addCleanup(process.terminate)
        return process

    def finish(self, process: subprocess.Popen[str], code: int, last: str) -> str:
        output = process.communicate(timeout=PATIENCE_S)[0]
        self.assertEqual(process.returncode, code, output)
        self.assertRegex(output.splitlines()[-1], f"^{last}$", output)
        return output

    def until(self, ready: Callable[[], object]) -> None:
        deadline = time.monotonic() + PATIENCE_S
        while not ready():
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.02)


class Runner(Fake):
    # The child holds a lock for as long as it lives.
    CHILD = "flock held sh -c 'touch ready; exec sleep 600' & await ready"

    def child_has_ended(self) -> bool:
        return subprocess.run(["flock", "-n", "held", "true"], cwd=self.root).returncode == 0

    def test_a_failure_stops_only_the_steps_that_need_it(self) -> None:
        self.table(
            '"build", "build", NATIVE, "echo broken >&2; exit 3"',
            '"needy", "default", REAL, "touch ran", needs=("build",)',
            '"other", "default", REAL, "echo fine"',
        )
        output = self.finish(self.start("test"), 1, "1 passed, 2 failed")
        self.assertIn("==> build\nbroken\n==> build: FAILED: exit code 3", output)
        self.assertIn("==> other\nfine\n==> other: ok", output)
        self.assertIn("scripts/test --step build needy\n", output)
        self.assertFalse((self.root / "ran").exists())
        self.finish(self.start("test", "--step", "other"), 0, "1 passed, 0 failed")
        self.finish(self.start("test", "--step", "another"), 2, "There is no step another.*")

    def test_a_skip_fails_only_in_ci_and_a_reported_failure_always(self) -> None:
        self.table(
            '"skips", "default", REAL, "echo skipped: no nginx >>$TEST_REPORT"',
            '"reports", "long", REAL, "echo failed: a part >>$TEST_REPORT"',
        )
        output = self.finish(self.start("test"), 0, "1 passed, 0 failed")
        self.assertIn("skipped: no nginx\n", output)
        self.finish(self.start("ci", "test"), 1, "0 passed, 1 failed")
        self.finish(self.start("test", "long"), 1, "0 passed, 1 failed")

    def test_lanes_overlap_but_no_compiler_meets_a_cluster(self) -> None:
        self.table(
            '"a", "verify", NATIVE, "touch a; await b; sleep 0.2; touch built"',
            '"b", "verify", SIMULATED, "touch b; await a"',
            '"next", "verify", NATIVE, "test -e built"',
            '"idle", "long", IDLE, "test -e built && touch idle; await real; echo nice $(nice)"',
            '"real", "long", REAL, "test -e built && touch real; await idle; sleep 0.2; touch end"',
            '"late", "long", IDLE, "test -e end", after=("real",)',
        )
        output = self.finish(self.start("ci", "all"), 0, "6 passed, 0 failed")
        self.assertIn(f"==> idle\nnice {min(os.nice(0) + 15, 19)}\n==> idle: ok", output)

    def test_a_step_leaves_no_child(self) -> None:
        self.table(f'"leaves", "default", REAL, "{self.CHILD}"')
        self.finish(self.start("test"), 0, "1 passed, 0 failed")
        self.until(self.child_has_ended)

    def test_an_interrupt_lets_steps_clean_up_and_ends_their_children(self) -> None:
        self.table(
            f'"waits", "default", REAL, "trap \'echo tidy; exit\' INT; {self.CHILD}; await never"',
            '"later", "default", REAL, "touch ran"',
        )
        for number in (signal.SIGINT, signal.SIGTERM):
            process = self.start("test")
            self.until((self.root / "ready").exists)
            process.send_signal(number)
            self.assertIn("tidy\n", self.finish(process, 128 + number, "0 passed, 2 failed"))
            self.until(self.child_has_ended)
            self.assertFalse((self.root / "ran").exists())
            (self.root / "ready").unlink()


class Selection(Fake):
    def setUp(self) -> None:
        super().setUp()
        self.table(
            '"install", "install", TOOLS, "true"',
            '"install-more", "install", TOOLS, "true"',
            '"always", "default", REAL, "true"',
            '"suite", "compat", REAL, "test ! -e broken", ("*.txt",), turn=0, '
            'installs="install-more"',
        )
        self.write("input.txt", "1")
        self.git("init")
        self.commit()

    def git(self, *words: str) -> None:
        command = ["git", "-c", "user.name=test", "-c", "user.email=test@example.com", *words]
        subprocess.run(
            command, cwd=self.root, env=self.environment, capture_output=True, check=True
        )

    def commit(self) -> None:
        self.git("add", ".")
        self.git("commit", "--allow-empty", "-m", "A change")

    def assert_selected(self, why: str) -> None:
        output = self.finish(self.start("ci", "--list"), 0, "steps: .*install-more always suite")
        self.assertIn(f"selected: suite: {why}", output)

    def assert_left_out(self) -> None:
        output = self.finish(self.start("ci"), 0, "2 passed, 0 failed")
        self.assertIn("left out: suite: it has passed with the same inputs", output)

    def test_a_step_runs_without_a_record_after_a_change_and_in_its_turn(self) -> None:
        self.finish(self.start("ci"), 0, "4 passed, 0 failed")
        self.assert_selected(".ci/passed has no pass")
        self.finish(self.start("ci", "all"), 0, "4 passed, 0 failed")
        self.write("unrelated", "")
        self.assert_left_out()
        self.write("input.txt", "2")
        self.assert_selected("its inputs have changed")
        self.write("input.txt", "1")
        self.write("new.txt", "")
        self.assert_selected("its inputs have changed")
        (self.root / "new.txt").unlink()
        for _ in range(TURNS - 1):
            self.commit()
        self.assert_selected("it has its turn")

    def test_a_failure_erases_the_record_and_a_repetition_completes_it(self) -> None:
        self.finish(self.start("ci", "all"), 0, "4 passed, 0 failed")
        self.write("broken", "")
        output = self.finish(self.start("ci", "all"), 1, "3 passed, 1 failed")
        self.assertIn(".ci/run --record suite\n", output)
        self.assert_selected(".ci/passed has no pass")
        (self.root / "broken").unlink()
        self.finish(self.start("ci", "--record", "suite"), 0, "1 passed, 0 failed")
        self.assert_left_out()

    def test_all_steps_run_without_the_whole_history(self) -> None:
        self.finish(self.start("ci", "all"), 0, "4 passed, 0 failed")
        self.commit()
        self.git("clone", "--depth=1", "--bare", self.root.as_uri(), "shallow")
        shutil.copy(self.root / "shallow/shallow", self.root / ".git")
        self.assert_selected("git's history is shallow or missing")
        shutil.rmtree(self.root / ".git")
        self.environment["GIT_CEILING_DIRECTORIES"] = str(self.root.parent)
        self.assert_selected("git's history is shallow or missing")


if __name__ == "__main__":
    os.chdir(HERE.parents[1])
    unittest.main()
