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

from main import PARTS, SEARCH
from step import with_needs
from table import STEPS

HERE = Path(__file__).resolve().parent
# Long, so that a slow machine fails nothing.
PATIENCE_S = 300
ALWAYS = {step.name for step in with_needs(STEPS, {step.name for step in STEPS if step.always})}


class Table(unittest.TestCase):
    def test_a_step_stands_below_those_that_it_waits_for(self) -> None:
        for nth, step in enumerate(STEPS):
            above = {other.name for other in STEPS[:nth]}
            self.assertNotIn(step.name, above)
            self.assertLessEqual({*step.needs, *step.after}, above, step.name)
            self.assertEqual([one.name for one in STEPS[nth:] if step.waits_for(one)], [])

    def test_every_run_guards_the_safety_promises_and_the_released_interfaces(self) -> None:
        guards = {"seeds", "simulation", "slow-rust", "test-tools/sample", "clients/sample"}
        guards |= {"verify/released-crates", "verify/released-apis", "released-programs"}
        guards |= {step.name for step in STEPS if step.tier in ("verify", "default")}
        rest = {"verify/rustdoc", "verify/rustdoc-simulated", "verify/versus"}
        self.assertEqual(guards - ALWAYS, rest)

    def test_every_run_samples_each_suite_of_the_products_behaviour(self) -> None:
        suites = {step.name for step in STEPS if step.tier in ("compat", "long")}
        unsampled = {name for name in suites if not {name, f"{name}/sample"} & ALWAYS}
        of_tools = {"bench", "broken-disk", "bug-bank", "determinism"}
        # test-tools/sample has a round of torture, and `manual` follows the operators' first guide.
        of_examples = {"doctests", "orders", "runbooks", "rust-manual"}
        self.assertEqual(unsampled - of_tools - of_examples, {"release", "torture"})

    def test_every_run_does_without_history_and_fresh_seeds(self) -> None:
        for step in STEPS:
            if step.name in ALWAYS:
                self.assertNotRegex(step.command, "fresh|last_release|baseline")

    def test_all_and_the_search_have_every_tier(self) -> None:
        self.assertEqual({step.tier for step in STEPS}, {*PARTS, SEARCH, "build", "samples"})

    def test_only_the_search_has_fresh_seeds(self) -> None:
        for step in STEPS:
            self.assertEqual("fresh" in step.command, step.tier == SEARCH, step.name)

    def test_the_workflow_runs_every_part_of_all(self) -> None:
        workflow = Path(".github/workflows/ci.yaml").read_text(encoding="utf-8")
        [parts] = re.findall(r"\|\| '\[(.*)\]'", workflow)
        self.assertEqual({"install", "containers", *re.findall(r"[\w-]+", parts)}, {*PARTS, SEARCH})
        # That part has a job of its own, because it needs the runner's Docker.
        self.assertIn("tests/compat/containers/run --context", workflow)

    def test_some_step_runs_each_part_of_the_clients_suite(self) -> None:
        main = Path("tests/compat/clients/main.py").read_text(encoding="utf-8")
        [parts] = re.findall(r"^PARTS = \[(.*?)\]", main, re.MULTILINE | re.DOTALL)
        commands = [step.command for step in STEPS if "languages clients" in step.command]
        self.assertLessEqual(set(re.findall(r"\w+", parts)), set(" ".join(commands).split()))


class Fake(unittest.TestCase):
    """Runs main.py in a directory of its own, with a table of small steps."""

    def setUp(self) -> None:
        self.root = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, self.root)
        shutil.copytree(HERE, self.root / "gate")
        for tier in ("install", "verify", "test"):
            self.write(f"gate/{tier}.sh", "await() { until [[ -e $1 ]]; do sleep 0.02; done; }")
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(self.root)}

    def write(self, path: str, text: str) -> None:
        (self.root / path).write_text(text, encoding="utf-8")

    def table(self, *steps: str) -> None:
        head = "from step import *\nNATIVE, TOOLS, IDLE, REAL = Lane\n"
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
            '"b", "verify", TOOLS, "touch b; await a"',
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
            '"verify/lint", "verify", TOOLS, "true"',
            '"suite/sample", "samples", REAL, "false"',
            '"suite", "compat", REAL, "true", always=False',
            '"fresh", "search", REAL, "true", always=False',
        )

    def test_a_failed_step_fails_every_run(self) -> None:
        for _ in range(2):
            output = self.finish(self.start("ci"), 1, "1 passed, 1 failed")
            self.assertIn(".ci/run suite/sample\n", output)

    def test_all_runs_whole_suites_and_can_run_in_parts(self) -> None:
        self.finish(self.start("ci", "all", "--list"), 0, "steps: verify/lint suite")
        self.finish(self.start("ci", "search", "--list"), 0, "steps: fresh")


if __name__ == "__main__":
    os.chdir(HERE.parents[1])
    unittest.main()
