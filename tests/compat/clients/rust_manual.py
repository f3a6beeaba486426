"""Builds the Rust programs of the manual in a project of their own, as a reader does."""

import functools
import os
import re
import shutil
import subprocess
from pathlib import Path

from builds import ROOT, WORK
from drivers import Stage
from libraries import PROGRAMS, run_examples, save_examples
from services import LEADER, Worker
from sql import Database
from testbed import PATIENCE_S, output, same, until

PROJECT = WORK / "rust-manual"
MANIFEST = """\
[package]
name = "app"
edition = "2024"
[workspace]
[lints.rust]
warnings = "deny"
[profile.dev]
debug = false
"""
DATABASES = ("postgres", "mysql")


def create_project() -> None:
    sources = PROJECT / "src/bin"
    shutil.rmtree(sources, ignore_errors=True)
    page = save_examples("rust", sources)
    readme = (ROOT / "README.md").read_text(encoding="utf-8")
    (sources / "readme.rs").write_text(readme.split("```rust,no_run\n")[1].split("```")[0])
    (PROJECT / "Cargo.toml").write_text(MANIFEST)
    adds = "\n".join(re.findall(r"^\$ (.*)", page, re.MULTILINE))
    variables = os.environ | {"CLONE": str(ROOT)}
    output("sh", "-ec", adds.replace("../ringfence", '"$CLONE"'), cwd=PROJECT, env=variables)
    # With the workspace's versions, few new releases of other crates can change the result.
    shutil.copy(ROOT / "Cargo.lock", PROJECT)


def cargo_build(*options: str) -> None:
    output("cargo", "build", f"--target-dir={PROJECT}/target", *options, cwd=PROJECT)


@functools.cache
def build() -> dict[str, Path]:
    create_project()
    cargo_build()
    names = [source.stem for source in (PROJECT / "src/bin").iterdir()]
    return {name: PROJECT / "target/debug" / name for name in names}


def examples(stage: Stage) -> None:
    service = ["env", "DATABASE_URL=postgres:///unused", str(build()["service"])]
    run_examples(stage, lambda name: [str(build()[name])], service)


def short_programs(stage: Stage) -> None:
    members = stage.cluster()
    members.start()
    variables = members.environment | members.operator
    for name in sorted(build().keys() - {*PROGRAMS, *DATABASES, "service", "readme", "importer"}):
        output(build()[name], env=variables)

    def ship(database: Database, words: str, shipped: int) -> None:
        url = {"DATABASE_URL": database.addresses["rust"]}
        database.ask("UPDATE orders SET state = 'new'")
        program = build()[database.kind]
        done = subprocess.run(program, env=variables | url, capture_output=True, timeout=PATIENCE_S)
        same(f"{done} says `{words}`", words.encode() in done.stderr, True)
        same(f"the result of {done}", (shipped_in(database), not done.returncode), (shipped,) * 2)

    for kind in DATABASES:
        database = Database(kind, stage)
        database.ask("CREATE TABLE orders (id int, state text); INSERT INTO orders VALUES (7, '')")
        ship(database, "NotInstalled", 0)
        database.install_fence()
        if kind == "postgres":
            service = ["env", f"DATABASE_URL={database.addresses['rust']}", str(build()["service"])]
            # Without this file each term fails at once, and a poll rarely sees the service lead.
            (stage.directory / "prices.csv").write_text("prices")
            ship_by_request(Worker(stage, members, service))
            same("the orders that the service shipped", shipped_in(database), 1)
        ship(database, "", 1)
        database.ask("UPDATE ringfence_fences SET token = 999000000000000")
        ship(database, "NotHeld", 0)


def ship_by_request(worker: Worker) -> None:
    until("the service leads", lambda: worker.health() == LEADER)
    output("curl", "-fsSX", "POST", "--noproxy", "*", f"http://127.0.0.1:{worker.port}/ship/7")
    worker.stop()


def shipped_in(database: Database) -> int:
    return database.ask("SELECT count(*) FROM orders WHERE state = 'shipped'")[0]
