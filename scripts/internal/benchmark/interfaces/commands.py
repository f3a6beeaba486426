"""Builds the drivers below target/interfaces. The Go and Maven files pin their own clients."""

from __future__ import annotations

import shutil
from functools import cache
from pathlib import Path

import builds
from testbed import output
from workshop import Workshop, need

DRIVERS = Path(__file__).resolve().parents[1] / "drivers"
WORK = builds.WORK.parent / "interfaces"
PACKAGES = builds.WORK.parent / "packages/dist"
# etcd3's generated code needs a protobuf before 3.21, and its lock a tenacity before 7.
PYTHON_PEERS = (
    "etcd3==0.12.0 grpcio==1.85.1 protobuf==3.20.3 tenacity==6.3.1 "
    "redis==8.1.0 python-redis-lock==4.0.1"
)
NODE_PEERS = "etcd3@1.1.2 @grpc/grpc-js@1.14.7"
ETCDCTL = "go.etcd.io/etcd/etcdctl/v3"
ETCDCTL_VERSION = "v3.7.4"
NPM_INSTALL = "npm install --ignore-scripts --no-audit --prefix ."

once = Workshop(WORK, builds.ROOT / "proto").once


def package(language: str, pattern: str) -> Path:
    output("scripts/packages", "build", language)
    return next(PACKAGES.glob(pattern))


def python(with_ours: bool) -> list[str]:
    place = once("python", ["python3 -m venv .", f"bin/pip install {PYTHON_PEERS}"])
    if with_ours:
        wheel = package("python", "*.whl")
        output(place / "bin/pip", "install", "--force-reinstall", "--no-index", wheel)
    return [str(place / "bin/python"), str(DRIVERS / "driver.py")]


def node() -> list[str]:
    need("node", "npm")
    place = once("node", [f"{NPM_INSTALL} {NODE_PEERS}"])
    # npm would keep an older build that has the same version.
    ours = place / "node_modules/ringfence"
    shutil.rmtree(ours, ignore_errors=True)
    ours.mkdir()
    output("tar", "-xf", package("node", "*.tgz"), "--strip-components=1", "-C", ours)
    return ["node", str(shutil.copy(DRIVERS / "driver.mjs", place))]


@cache
def go() -> str:
    need("go")
    output("go", "build", "-buildvcs=false", "-o", WORK / "go-driver", cwd=DRIVERS / "go")
    return str(WORK / "go-driver")


def etcdctl() -> str:
    commands = [
        "go mod init etcdctl",
        f"go get {ETCDCTL}@{ETCDCTL_VERSION}",
        f"go build -mod=mod -buildvcs=false -o etcdctl {ETCDCTL}",
    ]
    return str(once("etcdctl", commands) / "etcdctl")


def java() -> dict[str, list[str]]:
    """Each side runs with the gRPC of its own client."""
    jars = {"ringfence": builds.java_library(), "etcd": builds.maven_class_path("jetcd")}
    classes = WORK / "classes"
    builds.javac(":".join(jars.values()), classes, DRIVERS / "Timer.java")
    jvm = ["java", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp"]
    return {side: [*jvm, f"{classes}:{path}", "Timer", side] for side, path in jars.items()}


def redis_server() -> str:
    """Debian's redis-tools has the server under another name, and starts no service."""
    if found := shutil.which("redis-server"):
        return found
    need("redis-check-rdb")
    return str(once("redis", ['ln -s "$(which redis-check-rdb)" redis-server']) / "redis-server")


def of(interface: str, programs: Path) -> dict[str, list[str]]:
    """Returns the command of each system's driver. It takes the endpoints as a last argument."""
    sides = ["ringfence", "etcd"]
    if interface == "java":
        return java()
    if interface == "redis":
        command = python(with_ours=False)
        return {side: [*command, "redis"] for side in ("ringfence", "redis")}
    if interface == "http":
        return {side: [go(), f"{side}-http"] for side in sides}
    if interface == "shell":
        tools = {"ringfence": str(programs / "ringfence"), "etcd": etcdctl()}
        return {side: [go(), f"{side}-shell", tools[side]] for side in sides}
    if interface == "go":
        return {side: [go(), side] for side in sides}
    command = node() if interface == "node" else python(with_ours=True)
    return {side: [*command, side] for side in sides}
