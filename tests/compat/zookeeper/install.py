"""Installs ZooKeeper's clients below the target directory. As a program, prints a class path."""

from __future__ import annotations

import os
import sys
from pathlib import Path
from shlex import quote

from page import FENCED
from workshop import Broken, Unavailable, Workshop, need

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
HOME = (ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "zookeeper").resolve()
# Short-lived programs use less processor time without the optimising compiler.
QUICK_JVM = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
# Each test's profile in pom.xml.
JAVA_TESTS = {"Recipes": "zookeeper", "Broker": "kafka"}

once = Workshop(HOME, ROOT / "proto").once


def jars(profile: str) -> str:
    """Returns the class path of a profile of pom.xml."""
    need("java", "mvn")
    pom = HERE / "pom.xml"
    commands = [
        f'export MAVEN_OPTS="{" ".join(QUICK_JVM)} $MAVEN_OPTS"',
        f"cp {quote(str(pom))} .",
        f"mvn -q -B -P {profile} -DoutputDirectory=. "
        "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies",
    ]
    return f"{once(f'{profile}-jars', commands, pom.read_text(encoding='utf-8'))}/*"


def compiled(profile: str, *sources: Path) -> str:
    """Compiles Java files, with warnings as errors. Returns the class path to run them."""
    need("javac")
    libraries = jars(profile)
    words = ["javac", *(f"-J{flag}" for flag in QUICK_JVM), "-Xlint", "-Werror", "-d", "."]
    words += ["-encoding", "UTF-8", "-cp", libraries, *map(str, sources)]
    inputs = "".join(file.read_text(encoding="utf-8") for file in [HERE / "pom.xml", *sources])
    return f"{once(sources[0].stem, [' '.join(map(quote, words))], inputs)}:{libraries}"


def java_test(name: str) -> str:
    return compiled(JAVA_TESTS[name], HERE / f"{name}.java", HERE / "Checks.java")


def c_program(source: Path) -> Path:
    """Compiles a program with the distribution's C client, which is unpacked, not installed."""
    need("cc", "apt-get", "dpkg")
    try:
        package = once("libzookeeper", ["apt-get download libzookeeper-mt-dev", "dpkg -x *.deb ."])
    except Broken as why:
        raise Unavailable("`apt-get download libzookeeper-mt-dev` failed") from why
    usr = quote(str(package / "usr"))
    command = (
        f"cc -Wall -Wextra -Werror -DTHREADED -isystem {usr}/include {quote(str(source))} "
        f"{usr}/lib/*/libzookeeper_mt.a -pthread -lm -o program"
    )
    return once("c", [command], source.read_text(encoding="utf-8")) / "program"


def examples() -> Path:
    """Saves the named code blocks of the manual's page. Returns their directory."""
    place = HOME / "examples"
    place.mkdir(parents=True, exist_ok=True)
    for _, name, text in FENCED.findall((ROOT / "docs/from-zookeeper.md").read_text("utf-8")):
        if name:
            (place / name).write_text(text, encoding="utf-8")
    return place


def python(name: str, packages: str) -> Path:
    """Returns the interpreter of a virtual environment that has the packages."""
    commands = ["python3 -m venv venv", f"venv/bin/pip install --no-compile {packages}"]
    return once(name, commands) / "venv/bin/python"


if __name__ == "__main__":
    files = [Path(name).resolve() for name in sys.argv[1:]]
    try:
        print(compiled("zookeeper", *files) if files else jars("zookeeper"))
    except Unavailable as why:
        print(f"ZooKeeper's jars can't be installed: {why}", file=sys.stderr)
        sys.exit(os.EX_UNAVAILABLE)
