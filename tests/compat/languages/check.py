"""Checks the page's Python programs, and what runs the page: format, lint, types. Changes nothing."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

from page import over_http
from workshop import Unavailable, Workshop, skip

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
TOOLS = "ruff==0.17.5 mypy==2.4.1"


def main() -> None:
    workshop = Workshop(Path(sys.argv[1]).resolve(), ROOT / "proto")
    linters = workshop.directory / "linters"
    linters.mkdir(parents=True, exist_ok=True)
    try:
        workshop.do(["python3 -m venv venv", f"venv/bin/pip install {TOOLS}"], linters)
    except Unavailable as why:
        skip(f"Python's linters: {why}")
        return
    place = linters
    holder = "hold.py"
    (place / holder).write_text(over_http(ROOT / "docs/languages.md")[holder], encoding="utf-8")
    programs = [holder]
    on_stubs = [str(ROOT / "docs/examples/python-grpc"), str(ROOT / "tests/compat/clients/stubs")]
    ours = [str(HERE), *on_stubs, *(str(place / name) for name in programs)]
    ruff, ruffs = str(linters / "venv/bin/ruff"), ["--no-cache", "--config", str(HERE / "ruff.toml")]
    mypy = [str(linters / "venv/bin/mypy"), "--config-file", str(HERE / "mypy.ini"), "--cache-dir=/dev/null"]
    failed = False
    for command, where in [
        ([ruff, "format", "--diff", *ruffs, *ours], ROOT),
        ([ruff, "check", *ruffs, *ours], ROOT),
        ([*mypy, *(str(file) for file in HERE.glob("*.py"))], HERE),
        ([*mypy, *programs], place),
        ([*mypy, *on_stubs], place),
        ([ruff, "format", "--diff", "--no-cache"], ROOT / "scripts/orders"),
        ([ruff, "check", "--no-cache"], ROOT / "scripts/orders"),
        ([*mypy, "."], ROOT / "scripts/orders"),
    ]:
        failed |= subprocess.run(command, cwd=where, check=False).returncode != 0
    sys.exit(failed)


if __name__ == "__main__":
    main()
