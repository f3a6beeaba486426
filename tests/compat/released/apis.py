"""Compares the protocol and four libraries with their released sources, each with its usual tool.

Each function returns the breaking changes, one a line, or raises `Failed` if its tool fails.
"""

from __future__ import annotations

import json
import re
from pathlib import Path
from shlex import quote

import node_api
import reports
from baseline import HERE, REVISION, WORK, once, sources
from builds import QUICK_JVM, ROOT, VERSION, maven_class_path
from testbed import output
from workshop import need

NODE_TOOLS = "@bufbuild/buf@1.75.0 typescript@6.0.3 @types/node@20.19.43"
GRIFFE = "griffe==2.4.1"
APIDIFF = "golang.org/x/exp/cmd/apidiff@v0.0.0-20261211212107-2c960c75c82f"

# gRPC's generator adds a method to the client's interface for each new call.
NEW_CALL = re.compile(r"- \./ringfencepb\.\w+Client\.\w+: added")


def node_tools() -> Path:
    need("npm")
    return once("node", [f"npm install --ignore-scripts --no-audit --prefix . {NODE_TOOLS}"])


def proto() -> list[str]:
    """Applications use the generated names of v1. The other packages need only their encoding."""
    buf = node_tools() / "node_modules/.bin/buf"
    findings = []
    for rules in (
        {"use": ["FILE"], "ignore": ["ringfence/peer", "ringfence/storage"]},
        {"use": ["WIRE"]},
    ):
        config = json.dumps({"version": "v1", "breaking": rules})
        options = [f"--against={sources()}/proto", f"--config={config}", "--error-format=json"]
        findings += reports.buf(reports.run("buf", buf, "breaking", *options, cwd=ROOT / "proto"))
    return findings


def python() -> list[str]:
    venv = once("python", ["python3 -m venv .", f"bin/pip install {GRIFFE}"])
    folders = [root / "src/python" for root in (sources(), ROOT)]
    return output(venv / "bin/python", HERE / "python_api.py", *folders).splitlines()


def node() -> list[str]:
    return node_api.changes(node_tools())


def go() -> list[str]:
    need("go")
    apidiff = once("go", [f'GOBIN="$PWD" go install {APIDIFF}']) / "apidiff"
    files = [WORK / "go/before", WORK / "go/now"]
    for file, root in zip(files, (sources(), ROOT)):
        output(apidiff, "-m", "-w", file, "ringfence", cwd=root / "src/go")
    changes = output(apidiff, "-m", "-incompatible", *files).splitlines()
    return [change for change in changes if not NEW_CALL.fullmatch(change)]


def java() -> list[str]:
    """buf covers the generated classes."""
    need("java", "mvn")
    japicmp = maven_class_path("japicmp")
    project = quote(str(sources() / "src/java"))
    build = f'mvn -B -q -f {project} -Dringfence.target="$PWD" -Dmaven.test.skip package'
    [before] = once("java", [build], REVISION).glob("*.jar")
    output(ROOT / "scripts/release", "jar", "--out", WORK / "jar")
    options = ["--old", str(before), "--new", f"{WORK}/jar/ringfence-client-{VERSION}.jar"]
    options += ["--only-incompatible", "--ignore-missing-classes", "--exclude", "ringfence.v1"]
    options += ["--error-on-binary-incompatibility", "--error-on-source-incompatibility"]
    command = ["java", *QUICK_JVM, "-cp", japicmp, "japicmp.JApiCmp", *options]
    return reports.japicmp(reports.run("japicmp", *command))
