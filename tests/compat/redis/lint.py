"""Checks format, lint and types of these programs and of the manual's examples."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import install
from check import TOOLS
from install import HERE, HOME, ROOT
from workshop import Broken, Unavailable, Workshop, need, skip


def run(*words: str | Path) -> None:
    subprocess.run(words, check=True)


def check_python() -> None:
    # Shared with `scripts/languages check`.
    linters = Path(sys.argv[1]).resolve()
    ruff, mypy = linters / "venv/bin/ruff", linters / "venv/bin/mypy"
    if not (ruff.exists() and mypy.exists()):
        linters.mkdir(parents=True, exist_ok=True)
        commands = ["python3 -m venv venv", f"venv/bin/pip install {TOOLS}"]
        Workshop(linters, ROOT / "proto").do(commands, linters)
    files = [*HERE.glob("*.py"), install.saved("fenced.py", HOME / "examples")]
    for action in (["format", "--diff"], ["check"]):
        run(ruff, *action, "--no-cache", "--config", HERE / "ruff.toml", *files)
    run(mypy, "--config-file", HERE / "mypy.ini", *files)


def check_go() -> None:
    for name in ("locks.go", "fenced.go"):
        place = Path(install.go(name)[0]).parent
        Workshop(HOME, ROOT / "proto").do(["gofmt main.go | diff main.go -", "go vet"], place)


def check_java() -> None:
    for program in HERE.glob("*.java"):
        install.java(program.name)


def check_node() -> None:
    need("node")
    for name in ("locks.mjs", "sentinels.mjs", "fenced.mjs"):
        run("node", "--check", install.saved(name, HOME / "examples"))


def check_php_and_shell() -> None:
    run("bash", "-n", HERE / "locks.sh")
    need("php")
    run("php", "-l", HERE / "locks.php")


def main() -> None:
    failed = False
    for check in (check_python, check_go, check_java, check_node, check_php_and_shell):
        try:
            check()
        except Unavailable as why:
            skip(f"Redis' clients, {check.__name__}: {why}")
        except (Broken, subprocess.CalledProcessError) as why:
            print(f"failed: {check.__name__}: {why}")
            failed = True
    sys.exit(failed)


if __name__ == "__main__":
    main()
