"""Finds the test targets that may hold a test whose name contains the argument.

Prints a line of cargo's options for each. The line begins with `programs` if the tests start the
real programs, and is `simulated` for the tests that run in the simulation.

With `--tools`, it prints the options for all tests of the crates that aren't default members.
"""

from __future__ import annotations

import json
import re
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

# Selecting these too gives the dependencies the features that they have in the whole workspace, so
# cargo doesn't build them a second time.
SAME_FEATURES = "-p ringfence-tests -p ringfence -p ringfenced -p ringfence-core"
START_PROGRAMS = {"ringfence-testing", "ringfence-tests", "ringfence-torture"}
TEST = re.compile(r"#\[(?:\w+::)?test\b.*?\bfn (\w+)", re.DOTALL)


@dataclass(frozen=True)
class Target:
    package: str
    kind: str
    name: str
    root: Path
    is_tool: bool

    def holds(self, file: Path) -> bool:
        has_modules = self.root.name in ("lib.rs", "main.rs")
        return file == self.root or (has_modules and self.root.parent in file.parents)

    def options(self) -> str:
        if self.name == "worlds":
            return "simulated"
        if self.kind not in ("test", "bin"):
            return f"-p {self.package} {SAME_FEATURES} --lib"
        programs = "programs " if self.package in START_PROGRAMS else ""
        return f"{programs}--workspace --{self.kind} {self.name}"


def targets() -> list[Target]:
    command = ["cargo", "metadata", "--no-deps", "--format-version=1"]
    metadata = json.loads(subprocess.check_output(command))
    return [
        Target(
            package["name"],
            target["kind"][0],
            target["name"],
            Path(target["src_path"]),
            is_tool=package["id"] not in metadata["workspace_default_members"],
        )
        for package in metadata["packages"]
        for target in package["targets"]
        if target["test"]
    ]


def owners(file: Path, among: list[Target]) -> list[Target]:
    """The targets that compile the file: those whose root is the file, or else is nearest to it."""
    holders = [target for target in among if target.holds(file)]
    depth = max((len(target.root.parts) for target in holders), default=0)
    nearest = [target for target in holders if len(target.root.parts) == depth]
    return [target for target in nearest if target.root == file] or nearest


def has_match(file: Path, target: Target, wanted: str) -> bool:
    folders = file.relative_to(target.root.parent).with_suffix("").parts
    module = [] if file == target.root else [name for name in folders if name != "mod"]
    text = file.read_text(encoding="utf-8")
    names = TEST.findall(text)
    if names and "macro_rules!" in text:
        # The macro may turn any function into a test.
        names = re.findall(r"\bfn (\w+)", text)
    paths = ([*module, *inner, name] for name in names for inner in ([], ["tests"]))
    return any(wanted in "::".join(path) for path in paths)


def tool_options(tools: list[Target]) -> list[str]:
    named = [target for target in tools if target.kind in ("test", "bin")]
    libraries = " ".join(f"-p {target.package}" for target in tools if target not in named)
    return [
        # Without the client's features, cargo would build the simulation a second time.
        f"{libraries} {SAME_FEATURES} -p ringfence-client --lib",
        " ".join(["--workspace", *(f"--{target.kind} {target.name}" for target in named)]),
    ]


def main() -> None:
    known = targets()
    if sys.argv[1] == "--tools":
        print("\n".join(tool_options([target for target in known if target.is_tool])))
        return
    files = {file for target in known for file in target.root.parent.rglob("*.rs")}
    found = {
        target.options()
        for file in files
        for target in owners(file, known)
        if has_match(file, target, sys.argv[1])
    }
    print("\n".join(sorted(found)))


if __name__ == "__main__":
    main()
