"""Compiles a program that uses the Node library's exports wherever it expects the released ones."""

from __future__ import annotations

import re
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import reports
from baseline import HERE, sources
from builds import ROOT
from testbed import output

# TypeScript compares a class with a private member by its identity, and others by their shape.
PRIVATE = re.compile(r"^ +(#private|(private|protected) (?!constructor).*);\n", re.MULTILINE)
DECLARED = re.compile(
    r"^export (?:declare |abstract )*(?:class|interface|type) (\w+)(<.*?>)?", re.MULTILINE
)
MODULES = ("index", "testing")
SIDES = ("before", "now")
HELPERS = "node_changes.d.ts"
OPTIONS = "--noEmit --strict --skipLibCheck --target es2022 --module node16 --types node"
# tsc's error for a line that `naming` has made.
NAMED = re.compile(r"Type '(\".*\")' is not assignable to type 'never'\.")


class Comparison(NamedTuple):
    """A line of the program, which fails to compile if `subject` has a breaking change."""

    subject: str
    code: str


def exported_types(module: Path) -> Iterator[str]:
    """Yields each type that a declaration file exports, with `any` for its parameters."""
    text = module.read_text(encoding="utf-8")
    for name, parameters in DECLARED.findall(text):
        yield f"{name}<{', '.join('any' for _ in parameters.split(','))}>" if parameters else name
    for names, other in re.findall(r'^export (.*) from "\./(.*)";', text, re.MULTILINE):
        for one in exported_types(module.with_name(f"{other}.d.ts")):
            if names == "*" or one.split("<")[0] in re.findall(r"\w+", names):
                yield one


def naming(members: str) -> str:
    """Returns a line that fails unless the union `members` is empty. Its error lists them."""
    return f"(name: `${{{members}}}`): never => name;"


def comparisons(place: Path, module: str) -> Iterator[Comparison]:
    yield Comparison(module, "now satisfies typeof before;")
    yield Comparison(module, naming("Unfit<typeof now, typeof before>"))
    yield Comparison(module, naming("UnfitStatics<typeof now, typeof before>"))
    for name in exported_types(place / f"before/dist/{module}.d.ts"):
        subject = f"{module}.{name.split('<')[0]}"
        # An optional property can vanish without harming any assignment.
        yield Comparison(subject, f"(key: keyof before.{name}): keyof now.{name} => key;")
        yield Comparison(subject, naming(f"Gone<before.{name}, now.{name}>"))
        # Applications make options, and receive the other types.
        given, taken = ("before", "now") if "Options" in name else ("now", "before")
        yield Comparison(subject, f"(value: {given}.{name}): {taken}.{name} => value;")
        yield Comparison(subject, naming(f"Unfit<{given}.{name}, {taken}.{name}>"))


def write_declarations(place: Path, tsc: Path) -> None:
    for side, root in zip(SIDES, (sources(), ROOT)):
        shutil.rmtree(place / side, ignore_errors=True)
        (place / side).mkdir()
        for file in [*root.glob("src/node/*.ts"), ROOT / "src/node/tsconfig.json"]:
            shutil.copy(file, place / side)
        output(tsc, "--emitDeclarationOnly", "--noCheck", "--removeComments", cwd=place / side)
        for file in (place / side).glob("dist/*.d.ts"):
            file.write_text(PRIVATE.sub("", file.read_text(encoding="utf-8")), encoding="utf-8")


def write_program(place: Path) -> dict[tuple[str, int], str]:
    """Returns the subject of each comparison, by its file and line."""
    shutil.copy(HERE / HELPERS, place)
    subjects = {}
    for module in MODULES:
        lines = [f'import * as {side} from "./{side}/dist/{module}";' for side in SIDES]
        for comparison in comparisons(place, module):
            lines.append(comparison.code)
            subjects[f"{module}.ts", len(lines)] = comparison.subject
        (place / f"{module}.ts").write_text("\n".join(lines), encoding="utf-8")
    return subjects


def changes(place: Path) -> list[str]:
    """`place` has the Node tools, and receives the program."""
    tsc = place / "node_modules/.bin/tsc"
    write_declarations(place, tsc)
    subjects = write_program(place)
    files = [HELPERS, *(f"{module}.ts" for module in MODULES)]
    options = [*OPTIONS.split(), "--noErrorTruncation", "--pretty", "false"]
    report = reports.run("tsc", tsc, *options, *files, cwd=place)
    members: dict[str, list[str]] = {}
    for line, error in reports.tsc(report, set(subjects)).items():
        named = NAMED.fullmatch(error)
        names = re.findall(r'"(.*?)"', named[1]) if named else []
        members.setdefault(subjects[line], []).extend(names)
    changed: set[str] = set()
    for subject, names in members.items():
        changed.update([f"{subject}.{name}" for name in names] or [subject])
    return [f"`{item}` is gone or has an incompatible type" for item in sorted(changed)]
