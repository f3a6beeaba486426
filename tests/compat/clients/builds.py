"""Builds the libraries and the programs that test them, below target/clients."""

import functools
import os
import threading
import tomllib
from collections.abc import Callable
from pathlib import Path

from page import languages
from testbed import output
from workshop import Workshop, need

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
WORK = Path(os.environ["CLIENTS_DIRECTORY"])
INSTALLING = threading.Lock()
VERSION = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
# Short programs start sooner with these.
QUICK_JVM = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Dio.netty.jfr.enabled=false"]


@functools.cache
def go(program: str, *flags: str) -> list[str]:
    need("go")
    built = WORK / f"go-{program}{''.join(flags)}"
    output("go", "build", *flags, "-o", built, f"./{program}", cwd=HERE / "go")
    return [str(built)]


def maven_class_path(profile: str) -> str:
    pom = HERE / "java/pom.xml"
    command = (
        f"mvn -B -q -f '{pom}' -P{profile} -Dringfence.version={VERSION} dependency:build-classpath"
    )
    inputs = pom.read_text() + (ROOT / "src/java/pom.xml").read_text()
    place = Workshop(WORK, ROOT / "proto").once(
        profile, [f'{command} -Dmdep.outputFile="$PWD/path"'], inputs
    )
    return (place / "path").read_text()


def javac(class_path: str, out: Path, *sources: Path) -> str:
    quick = [f"-J{flag}" for flag in QUICK_JVM]
    output(
        "javac",
        *quick,
        "-encoding",
        "UTF-8",
        "-Xlint:all,-path",
        "-Werror",
        "-cp",
        class_path,
        "-d",
        out,
        *sources,
    )
    return f"{out}:{class_path}"


@functools.cache
def java_library() -> str:
    """Installs the release's jar and POM as the manual says, and returns a class path with them."""
    need("mvn", "javac")
    output(ROOT / "scripts/release", "jar", "--out", WORK / "release")
    name = f"ringfence-client-{VERSION}"
    output(
        "mvn",
        "-B",
        "-q",
        "install:install-file",
        f"-Dfile={name}.jar",
        f"-DpomFile={name}.pom",
        cwd=WORK / "release",
    )
    sources = [HERE / f"java/{name}.java" for name in ("Driver", "Candidate", "Connect")]
    return javac(maven_class_path("programs"), WORK / "classes", *sources)


def java(main: str) -> list[str]:
    unverified = ["-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote"]
    return ["java", *QUICK_JVM, *unverified, "-cp", java_library(), main]


@functools.cache
def install_packages() -> None:
    need("npm")
    output(ROOT / "scripts/packages", "install")


def packages() -> Path:
    with INSTALLING:
        install_packages()
    return WORK.parent / "packages"


def python(script: str) -> list[str]:
    return [str(packages() / "venv/bin/python"), str(HERE / script)]


@functools.cache
def on_stubs(script: str) -> list[str]:
    """Generates Python's stubs as the manual says, and returns a command that can import them."""
    [example] = [one for one in languages(ROOT / "docs/languages.md") if one.name == "python-grpc"]
    workshop = Workshop(WORK, ROOT / "proto")
    workshop.prepare(example)
    place = workshop.place(example)
    return ["env", f"PYTHONPATH={place}", f"{place}/venv/bin/python", f"{HERE}/stubs/{script}"]


DRIVERS: dict[str, Callable[[], list[str]]] = {
    "rust": lambda: [os.environ["RUST_DRIVER"]],
    "python": lambda: python("driver.py"),
    "node": lambda: ["node", str(packages() / "node/application/driver.mjs")],
    "go": lambda: go("driver", "-race"),
    "java": lambda: java("Driver"),
    "stubs": lambda: on_stubs("driver.py"),
}
CANDIDATES: dict[str, Callable[[], list[str]]] = {
    "rust": DRIVERS["rust"],
    "python": lambda: python("candidate.py"),
    "node": lambda: ["node", str(packages() / "node/application/candidate.mjs")],
    "go": lambda: go("candidate"),
    "java": lambda: java("Candidate"),
}
