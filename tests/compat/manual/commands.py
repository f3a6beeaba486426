"""Runs the `sh` blocks of the README, the tutorial and the pages that set up a cluster.

`scripts/manual --help` lists the substitutions.
"""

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
from pathlib import Path

from cluster import free_port

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
# Long, so that a slow machine fails nothing.
PATIENCE_S = 600
PORTS = [str(first + node) for first in (7601, 7611, 7621, 7631, 7641) for node in range(3)]
PATH_START = r"""(?<![\w.~}/*])(?<!\w")"""
# The page's commands are meant for root. None may reach this machine's files or another host.
OUTSIDE = re.compile(PATH_START + r"/(?!dev/(?:null|stdin)|bin/sh|CN=)\w+|\bsudo\b|example\.\w+")
# A watch begins its lines with one.
REVISION = re.compile(r"^\d+ ", re.MULTILINE)

# A reader would check these after the last step. A member isn't ready during an election, so
# the script waits for that, within the deadline of `Sandbox.run`.
AFTER_SETUP = """
until curl -fsS --cacert ca.pem "https://${hosts[0]}:7601/readyz" >/dev/null; do sleep 0.5; done
echo "speaks TLS"
ringfence --credentials web.token kv put other/key value || echo "outside its role: $?"
HOME=$TMPDIR ringfence kv put app/key value || echo "without a login: $?"
"""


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
    """A temporary checkout with built programs, a home, and three machines."""

    def __init__(self, directory: Path, programs: Path) -> None:
        self.directory = directory
        self.checkout = directory / "checkout"
        # Other tests use 127.0.0.1, so they can't take a port while a member restarts.
        network = f"127.{random.randint(1, 254)}.{random.randint(1, 254)}"
        self.hosts = [f"{network}.{number}" for number in (1, 2, 3)]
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
        text = text.replace("127.0.0.1", self.hosts[0]).replace("0.0.0.0", "$host")
        text = text.replace("=DNS:", "=IP:")
        text = re.sub(r"rf([123])\.example\.net", lambda rf: self.hosts[int(rf[1]) - 1], text)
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
            with contextlib.suppress(subprocess.TimeoutExpired):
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


def readme(sandbox: Sandbox) -> None:
    script = (blocks("README.md") + blocks("docs/local-cluster.md")).replace(
        "ringfenced --dev &",
        "ringfenced --dev --client-listen 127.0.0.1:7601 --peer-listen 127.0.0.1:7611"
        " >server.log 2>&1 & await_output 'is ready on' server.log",
    )
    script = re.sub(r"^(?=.*#.*until Ctrl-C)", "until_ctrl_c ", script, flags=re.MULTILINE)
    endpoints = ",".join(f"http://127.0.0.1:{port}" for port in PORTS[:3])
    sandbox.environment["RINGFENCE_ENDPOINTS"] = sandbox.localise(endpoints)
    sandbox.environment["RINGFENCED"] = str(sandbox.checkout / "target/debug/ringfenced")
    expected = [r"I hold token \d+", "today's report", "I lead", "blue"]
    expected += [r".*curl began with: \d+", "two members are enough", "one member is enough"]
    if shutil.which("grpcurl"):
        expected += [r' *"state": "HOLD_STATE_HELD",?']
    try:
        sandbox.run(script, expected)
    finally:
        # The local cluster's members outlive the shell.
        wipe = [str(sandbox.checkout / "scripts/cluster"), "wipe"]
        subprocess.run(wipe, env=sandbox.environment, capture_output=True, check=False)
    print("the commands of README.md and docs/local-cluster.md work")


def tutorial(sandbox: Sandbox) -> None:
    """Each `text` block's lines must appear, in order, in the output of the block before it."""
    page = (ROOT / "docs/tutorial.md").read_text(encoding="utf-8")
    steps = re.findall(r"```sh\n(.*?)```(?:\s*```text\n(.*?)```)?", page, re.DOTALL)
    script = "cd\n" + "".join(f"{commands}echo END OF BLOCK\n" for commands, _ in steps)
    up = "ringfence-cluster up"
    script = script.replace(up, f'{up} --free-ports >ports; eval "$(grep export ports)"')
    sandbox.environment["PATH"] = f"{sandbox.checkout}/target/debug:{os.environ['PATH']}"
    try:
        text = sandbox.run(script, [".*3 of 3 members reachable"])
    finally:
        data = sandbox.directory / "home/ringfence-tutorial/.ringfence"
        wipe = ["ringfence-cluster", "wipe", f"--directory={data}"]
        subprocess.run(wipe, env=sandbox.environment, capture_output=True, check=False)
    for (commands, shown), output in zip(steps, text.split("END OF BLOCK")[:-1], strict=True):
        lines = iter(REVISION.sub("", output).splitlines())
        if not all(line in lines for line in REVISION.sub("", shown).splitlines()):
            sys.exit(f"{commands}\nprinted:{output}\nbut the tutorial shows:\n{shown}")
    print("the commands of docs/tutorial.md work")


def next_week(sandbox: Sandbox) -> None:
    (sandbox.checkout / "ringfence_1_amd64.deb").touch()
    sandbox.environment["PATH"] = f"{sandbox.checkout}/target/debug:{os.environ['PATH']}"
    expected = ["web holds the lock", r"ringfence_leader \d"]
    expected += ["outside its role: 1", "without a login: 1", "speaks TLS"]
    sandbox.run(blocks("docs/run-it-next-week.md") + AFTER_SETUP, expected)
    print("the commands of docs/run-it-next-week.md work")


def main() -> None:
    # Exiting by an exception stops the servers.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    for tool in ("curl", "openssl", "flock"):
        if not shutil.which(tool):
            skip(f"the manual's commands need {tool}")
            return
    for test in (readme, tutorial, next_week):
        directory = Path(tempfile.mkdtemp(prefix="ringfence-manual-"))
        try:
            test(Sandbox(directory, Path(sys.argv[1]).resolve()))
        finally:
            # Killed servers may still be closing their files.
            shutil.rmtree(directory, ignore_errors=True)


if __name__ == "__main__":
    main()
