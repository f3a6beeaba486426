"""Checks format, lint and types of these tests, the manual's examples and the benchmark."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import install
from check import TOOLS
from install import HERE, ROOT
from workshop import Broken, Unavailable, Workshop, need, skip

BENCHMARK = ROOT / "scripts/benchmark"
# The other modules there are older than the linter.
BENCHMARK_MODULES = [
    "client_targets",
    "compact",
    "distance",
    "distance_report",
    "distance_targets",
    "full_run",
    "plain",
    "storm",
    "systems/as_etcd",
    "systems/as_zookeeper",
    "systems/jars",
    "systems/setting",
    "tests",
    "turns",
    "warm",
]


def check_python() -> None:
    # Shared with `scripts/languages check`.
    linters = Path(sys.argv[1]).resolve()
    ruff, mypy = linters / "venv/bin/ruff", linters / "venv/bin/mypy"
    if not (ruff.exists() and mypy.exists()):
        linters.mkdir(parents=True, exist_ok=True)
        commands = ["python3 -m venv venv", f"venv/bin/pip install {TOOLS}"]
        Workshop(linters, ROOT / "proto").do(commands, linters)
    files = [*HERE.glob("*.py"), install.examples() / "fenced.py"]
    files += BENCHMARK.glob("**/*java_client*.py")
    files += [BENCHMARK / f"{name}.py" for name in BENCHMARK_MODULES]
    for action in (["format", "--diff"], ["check"]):
        subprocess.run(
            [ruff, *action, "--no-cache", "--config", HERE / "ruff.toml", *files], check=True
        )
    subprocess.run([mypy, "--config-file", HERE / "mypy.ini", *files], check=True)


def check_java() -> None:
    for name in install.JAVA_TESTS:
        install.java_test(name)
    install.compiled("zookeeper", install.examples() / "Fenced.java")
    install.compiled("zookeeper", BENCHMARK / "Load.java")


def check_c() -> None:
    need("cc")
    warnings = ["-Wall", "-Wextra", "-Werror", "-fsyntax-only"]
    subprocess.run(["cc", *warnings, BENCHMARK / "delay.c"], check=True)
    install.c_program(HERE / "client.c")


def check_node() -> None:
    need("node")
    subprocess.run(["node", "--check", HERE / "client.mjs"], check=True)


def main() -> None:
    failed = False
    for check in (check_python, check_java, check_c, check_node):
        try:
            check()
        except Unavailable as why:
            skip(f"ZooKeeper's clients, {check.__name__}: {why}")
        except (Broken, subprocess.CalledProcessError) as why:
            print(f"failed: {check.__name__}: {why}")
            failed = True
    sys.exit(failed)


if __name__ == "__main__":
    main()
