"""Runs programs written for ZooKeeper, each against a new cluster. See scripts/zookeeper."""

from __future__ import annotations

import json
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

import install
from ensemble import Ensemble, java
from install import HERE, HOME
from testbed import PATIENCE_S, Failed, Program, expect, reserve_port, succeeds, until
from workshop import Broken, Unavailable, need, skip

KAZOO = "kazoo==2.11.0"
KAZOO_SUITE = (
    f"{KAZOO} pytest==9.2.0 pytest-timeout==2.4.0 objgraph==3.7.0 pyOpenSSL==26.5.1 pyjks==20.0.0"
)


def cli(ensemble: Ensemble) -> None:
    """Types the commands of zkcli.txt into the class that zkCli.sh starts."""
    lines = (HERE / "zkcli.txt").read_text(encoding="utf-8").splitlines()
    main = "org.apache.zookeeper.ZooKeeperMain"
    output = subprocess.run(
        java(install.jars("zookeeper"), main, "-server", ensemble.hosts()),
        input="".join(f"{line[2:]}\n" for line in lines if line.startswith("> ")),
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=PATIENCE_S,
        check=False,
    ).stdout
    printed = iter(output.splitlines())
    for line in lines:
        if line and not line.startswith(("> ", "#")) and line not in printed:
            raise Failed(f"`{line}` is missing or out of order in:\n{output}")
    expect(ensemble.ask("kv", "get", "zk/app/colour")[0]["value"], "green")


def c(ensemble: Ensemble) -> None:
    client = ensemble.run("client", install.c_program(HERE / "client.c"), ensemble.hosts())
    ensemble.kill_members_under(client)
    succeeds(client)


def node(ensemble: Ensemble) -> None:
    need("node", "npm")
    place = install.once("node", ["npm install --prefix . node-zookeeper-client@1.1.3"])
    client = ensemble.run(
        "client", "node", shutil.copy(HERE / "client.mjs", place), ensemble.hosts()
    )
    ensemble.kill_members_under(client)
    succeeds(client)


def curator(ensemble: Ensemble) -> None:
    classes = install.java_test("Recipes")
    recipes = ensemble.run("recipes", *java(classes, "Recipes", ensemble.hosts()))
    ensemble.kill_members_under(recipes)
    succeeds(recipes)
    expect(ensemble.ask("kv", "get", "zk/data/counter")[0]["value"], recipes.until("counted"))


def kafka(ensemble: Ensemble) -> None:
    broker = ensemble.run("broker", *java(install.java_test("Broker"), "Broker", ensemble.hosts()))
    broker.until("ready")
    registration = ensemble.ask("kv", "get", "zk/kafka/brokers/ids/1")[0]
    ensemble.kill_members_under(broker)
    # A broker that had lost its session would have registered again.
    expect(int(broker.until("broker epoch")), registration["create_revision"])
    succeeds(broker)
    topic = json.loads(ensemble.ask("kv", "get", "zk/kafka/brokers/topics/after")[0]["value"])
    expect(topic["partitions"], {"0": [1]})


def examples(ensemble: Ensemble) -> None:
    """The manual's programs pass on tokens that grow, and its job refuses an old one."""
    saved = install.examples()
    commands = {
        "curator": java(install.compiled("zookeeper", saved / "Fenced.java"), "Fenced"),
        "kazoo": [str(install.python("kazoo", KAZOO)), str(saved / "fenced.py")],
    }
    shutil.copy(saved / "job.sh", ensemble.place)
    ensemble.environment["PATH"] = f"{ensemble.binaries}:{ensemble.environment['PATH']}"
    newest = 0
    for name, command in commands.items():
        owner = ensemble.run(name, *command, ensemble.hosts())
        succeeds(owner)
        path, token = owner.until("owner:").split()
        report = ensemble.ask("kv", "get", "report")[0]
        expect(report["value"], f"written-under-{token}")
        expect(int(token) > newest, True)
        newest = int(token)
        until("the lock is free", lambda: not ensemble.ask("kv", "list", "zk/locks/report/"))
        expect(ensemble.run("late", "sh", "job.sh", path, token).ended(), 3)
        expect(ensemble.ask("kv", "get", "report")[0]["version"], report["version"])


def moving(ensemble: Ensemble) -> None:
    """Runs moving_in.py, with a real ZooKeeper as the source."""
    python, jars = install.python("kazoo", KAZOO), install.jars("zookeeper")
    with ExitStack() as held:
        ports = [str(reserve_port(held)) for _ in range(2)]
        main = "org.apache.zookeeper.server.ZooKeeperServerMain"
        sasl = "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"
        flags = "-Dzookeeper.admin.enableServer=false", f"-Dzookeeper.authProvider.1={sasl}"
        for port, skips in zip(ports, ("no", "yes"), strict=True):
            settings = f"clientPort={port} clientPortAddress=127.0.0.1 dataDir=./data-{port}"
            settings += f" forceSync=no skipACL={skips}"
            (ensemble.place / f"{port}.cfg").write_text(settings.replace(" ", "\n"), "utf-8")
            ensemble.run(f"source-{port}", *java(jars, *flags, main, f"{port}.cfg"))
        arguments = ensemble.tool()[0], ports[0], ensemble.hosts(), ports[1]
        succeeds(ensemble.run("moving", python, HERE / "moving_in.py", *arguments))


def kazoo(ensemble: Ensemble) -> None:
    """Runs the tests that come with kazoo. Some depend on timing, so CI leaves them out."""
    python = install.python("kazoo-suite", KAZOO_SUITE)
    ensemble.environment["ZOOKEEPER_VERSION"] = "3.8.4"
    options = ["-q", "-rfEs", "--tb=short", "--timeout=180", "-p", "no:cacheprovider"]
    options += ["-p", "kazoo_plugin", f"--binaries={ensemble.binaries}"]
    suite = ensemble.run("suite", python, "-m", "pytest", "--pyargs", "kazoo.tests", *options)
    suite.process.wait()
    succeeds(suite)
    print(*(line for line in suite.said() if re.match(r"SKIPPED|\d+ passed", line)), sep="\n")


USUAL = [cli, c, curator, examples, moving, kafka]
TESTS = {test.__name__: test for test in [*USUAL, node, kazoo]}


def run(name: str, binaries: Path) -> str:
    """Runs one test and returns its verdict. A failed test leaves its logs behind."""
    HOME.mkdir(parents=True, exist_ok=True)
    ensemble = Ensemble(binaries, Path(tempfile.mkdtemp(prefix=f"run-{name}-", dir=HOME)))
    begun = time.monotonic()
    verdict, detail = "passed", ""
    try:
        ensemble.start()
        TESTS[name](ensemble)
    except Unavailable as why:
        skip(f"ZooKeeper's clients, {name}: {why}")
        return "skipped"
    except (Failed, Broken, subprocess.TimeoutExpired) as why:
        verdict, detail = "failed", f": {why}\nThe logs are in {ensemble.place}."
    finally:
        Program.stop_all()
        ensemble.control("down" if verdict == "failed" else "wipe")
    if verdict != "failed":
        shutil.rmtree(ensemble.place)
    print(f"{verdict}: {name} ({time.monotonic() - begun:.0f} s){detail}", flush=True)
    return verdict


def main() -> None:
    # An exit runs the `finally` block that stops the cluster.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    names = sys.argv[2:] or [test.__name__ for test in USUAL]
    if unknown := [name for name in names if name not in TESTS]:
        print(f"unknown test {unknown[0]}; choose from {', '.join(TESTS)}", file=sys.stderr)
        sys.exit(2)
    verdicts = [run(name, Path(sys.argv[1]).resolve()) for name in names]
    print(", ".join(f"{verdicts.count(kind)} {kind}" for kind in ("passed", "failed", "skipped")))
    sys.exit("failed" in verdicts)


if __name__ == "__main__":
    main()
