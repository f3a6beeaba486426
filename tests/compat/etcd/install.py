"""Installs etcd's clients below the target directory, and builds the programs that use them."""

import shutil
from pathlib import Path

import builds
from builds import QUICK_JVM, ROOT
from testbed import output
from workshop import Workshop, need

HERE = Path(__file__).resolve().parent
HOME = builds.WORK.parent / "etcd"
NPM_INSTALL = "npm install --ignore-scripts --no-audit --prefix ."
NODE_PACKAGES = "etcd3@1.1.2 @grpc/grpc-js@1.14.7"
# etcd3's generated code needs a protobuf before 3.21.
PYTHON_PACKAGES = "etcd3==0.12.0 grpcio==1.85.1 protobuf==3.20.3 tenacity==8.1.0 etcd3gw==2.8.0"

once = Workshop(HOME, ROOT / "proto").once


def log_directory(name: str) -> Path:
    place = HOME / "logs" / name
    shutil.rmtree(place, ignore_errors=True)
    place.mkdir(parents=True)
    return place


def calls() -> Path:
    need("go")
    output("go", "test", "-c", "-vet=off", "-o", HOME / "calls", cwd=HERE / "calls")
    return HOME / "calls"


def holders(place: Path) -> dict[str, list[str]]:
    """Returns each stock client's command."""
    need("node", "npm", "javac", "mvn")
    venv = once("python", ["python3 -m venv .", f"bin/pip install {PYTHON_PACKAGES}"])
    python = [str(venv / "bin/python"), str(HERE / "holders/holder.py")]
    modules = once("node", [f"{NPM_INSTALL} {NODE_PACKAGES}"]) / "node_modules"
    (place / "node_modules").symlink_to(modules)
    classes = builds.javac(builds.maven_class_path("jetcd"), place, HERE / "holders/Holder.java")
    return {
        "python-etcd3": python,
        "etcd3gw": python,
        "node-etcd3": ["node", str(shutil.copy(HERE / "holders/holder.mjs", place))],
        "jetcd": ["java", *QUICK_JVM, "-cp", classes, "Holder"],
    }
