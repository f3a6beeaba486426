"""Compares the protocol and four libraries with their released sources, each with its usual tool.

Each function returns the breaking changes, or raises `Failed` with the tool's report.
"""

from __future__ import annotations

import json
import re
import shutil
from collections.abc import Iterator
from pathlib import Path
from shlex import quote

from baseline import HERE, REVISION, WORK, once, sources
from builds import QUICK_JVM, ROOT, VERSION, maven_class_path
from testbed import output
from workshop import need

NODE_TOOLS = "@bufbuild/buf@1.75.0 typescript@6.0.3 @types/node@20.19.43"
GRIFFE = "griffe==2.4.1"
APIDIFF = "golang.org/x/exp/cmd/apidiff@v0.0.0-20261211212107-2c960c75c82f"

# gRPC's generator adds a method to the client's interface for each new call.
NEW_CALL = re.compile(r"- \./ringfencepb\.\w+Client\.\w+: added")
# TypeScript compares a class with a private member by its identity, and others by their shape.
PRIVATE = re.compile(r"^ +(#private|(private|protected) (?!constructor).*);\n", re.MULTILINE)
DECLARED = re.compile(
    r"^export (?:declare |abstract )*(?:class|interface|type) (\w+)(<.*?>)?", re.MULTILINE
)


def node_tools() -> Path:
    need("npm")
    return once("node", [f"npm install --ignore-scripts --no-audit --prefix . {NODE_TOOLS}"])


def proto() -> list[str]:
    """Applications use the generated names of v1. The other packages need only their encoding."""
    buf = node_tools() / "node_modules/.bin/buf"
    for rules in (
        {"use": ["FILE"], "ignore": ["ringfence/peer", "ringfence/storage"]},
        {"use": ["WIRE"]},
    ):
        config = json.dumps({"version": "v1", "breaking": rules})
        against = sources() / "proto"
        output(buf, "breaking", "--against", against, "--config", config, cwd=ROOT / "proto")
    return []


def python() -> list[str]:
    venv = once("python", ["python3 -m venv .", f"bin/pip install {GRIFFE}"])
    folders = [root / "src/python" for root in (sources(), ROOT)]
    return output(venv / "bin/python", HERE / "python_api.py", *folders).splitlines()


def exported_types(module: Path) -> Iterator[str]:
    """Yields each type that a declaration file exports, with `any` for its parameters."""
    text = module.read_text(encoding="utf-8")
    for name, parameters in DECLARED.findall(text):
        yield f"{name}<{', '.join('any' for _ in parameters.split(','))}>" if parameters else name
    for names, other in re.findall(r'^export (.*) from "\./(.*)";', text, re.MULTILINE):
        for one in exported_types(module.with_name(f"{other}.d.ts")):
            if names == "*" or one.split("<")[0] in re.findall(r"\w+", names):
                yield one


def node() -> list[str]:
    """Compiles a program that uses today's exports wherever it expects the released ones."""
    place = node_tools()
    tsc = place / "node_modules/.bin/tsc"
    for side, root in (("before", sources()), ("now", ROOT)):
        shutil.rmtree(place / side, ignore_errors=True)
        (place / side).mkdir()
        for file in [*root.glob("src/node/*.ts"), ROOT / "src/node/tsconfig.json"]:
            shutil.copy(file, place / side)
        output(tsc, "--emitDeclarationOnly", "--noCheck", "--removeComments", cwd=place / side)
        for file in (place / side).glob("dist/*.d.ts"):
            file.write_text(PRIVATE.sub("", file.read_text(encoding="utf-8")), encoding="utf-8")
    for module in ("index", "testing"):
        lines = [f'import * as {side} from "./{side}/dist/{module}";' for side in ("before", "now")]
        lines.append("now satisfies typeof before;")
        for name in exported_types(place / f"before/dist/{module}.d.ts"):
            # An optional property can vanish without harming any assignment.
            lines.append(f"(key: keyof before.{name}): keyof now.{name} => key;")
            # Applications make options, and receive the other types.
            given, taken = ("before", "now") if "Options" in name else ("now", "before")
            lines.append(f"(value: {given}.{name}): {taken}.{name} => value;")
        (place / f"{module}.ts").write_text("\n".join(lines), encoding="utf-8")
    options = "--noEmit --strict --skipLibCheck --target es2022 --module node16 --types node"
    output(tsc, *options.split(), "index.ts", "testing.ts", cwd=place)
    return []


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
    output("java", *QUICK_JVM, "-cp", japicmp, "japicmp.JApiCmp", *options)
    return []
