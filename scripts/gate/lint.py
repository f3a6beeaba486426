"""Checks the format, lints and types of every tracked source file that no package checks itself.

A new file is checked without being listed anywhere. older-files.txt has the exceptions.
Arguments select languages, as in `lint.py python shell`.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

import builds
import libraries
from page import FENCED
from workshop import Broken, Unavailable, Workshop, need, skip

HERE = Path("scripts/gate")
WORK = builds.WORK.parent / "lint"
PYTHON_TOOLS = "ruff==0.17.5 mypy==2.4.1"
NODE_TOOLS = (
    "eslint@10.17.0 @eslint/js@10.0.1 globals@17.15.0 prettier@3.10.3 typescript@7.1.2 "
    "@types/node@20.19.0 etcd3@1.1.2 @grpc/grpc-js@1.14.7"
)
# The folders whose modules other folders import.
SHARED = ["scripts/internal", "tests/support", "tests/compat/languages", "tests/compat/clients"]
# The checks of these files need a built package. The steps verify/packages, verify/page and
# `libraries` run them.
PACKAGED = re.compile(
    r"src/(python/.*\.py|node/.*js|go/.*\.go|java/.*\.java|protocols/http/page/.*js)"
    r"|tests/compat/clients/([^/]*\.mjs|go/.*|java/.*)"
    r"|(tests/compat|scripts/internal/orders)/page/.*js"
)
TYPED_WITH_THE_PACKAGE = Path("tests/compat/clients")
PAGES_WITH_PROGRAMS = ["from-redis", "from-zookeeper"]
# Shellcheck reads these with scripts/release, which sets their variables; see verify/release.
SOURCED_BY_RELEASE = re.compile(r"packaging/(build|checks|formats)\.sh|scripts/steps\.sh")

once = Workshop(WORK, Path("proto")).once


def run(*words: str | Path, cwd: Path | None = None) -> bool:
    return subprocess.run(words, cwd=cwd, check=False).returncode == 0


def tracked() -> list[Path]:
    """Includes files that aren't added yet. An empty repository lets this work in an archive."""
    empty = once("git", ["git init -q --bare ."])
    command = ["git", f"--git-dir={empty}", "--work-tree=.", "ls-files", "-z", "--others"]
    names = subprocess.check_output([*command, "--exclude-standard"], text=True).split("\0")
    return [Path(name) for name in names if os.path.isfile(name) and not os.path.islink(name)]


def older(section: str) -> set[Path]:
    text = (HERE / "older-files.txt").read_text(encoding="utf-8")
    lines = text.split(f"[{section}]\n")[1].split("\n\n")[0].splitlines()
    if gone := [line for line in lines if not os.path.exists(line)]:
        raise Broken(f"older-files.txt lists files that don't exist: {' '.join(gone)}")
    return set(map(Path, lines))


def newer(files: list[Path]) -> list[Path]:
    return sorted(set(files) - older("unlinted"))


def examples(suffix: str) -> Iterator[Path]:
    for page in PAGES_WITH_PROGRAMS:
        for _, name, text in FENCED.findall(Path(f"docs/{page}.md").read_text(encoding="utf-8")):
            if name.endswith(suffix):
                (WORK / page).mkdir(exist_ok=True)
                (WORK / page / name).write_text(text, encoding="utf-8")
                yield WORK / page / name


def python(files: list[Path]) -> Iterator[bool]:
    tools = once("python", ["python3 -m venv .", f"bin/pip install {PYTHON_TOOLS}"]) / "bin"
    wide = older("wide")
    # Several folders have a main.py, so each folder needs a run of its own.
    groups = defaultdict(list)
    for file in [*newer(files), *examples(".py")]:
        folder = next(one for one in file.parents if not (one / "__init__.py").exists())
        groups[folder, file in wide].append(file)
    for (folder, is_wide), group in groups.items():
        roots = [str(folder), *SHARED]
        ruff = ["--quiet", "--no-cache", f"--config={HERE}/ruff.toml", f"--config=src={roots}"]
        mypy = [f"--config-file={HERE}/mypy.ini", f"--cache-dir={tools.parent}/cache"]
        if is_wide:
            ruff.append("--line-length=120")
            mypy.append("--no-warn-return-any")
        yield run(tools / "ruff", "format", "--diff", *ruff, *group)
        yield run(tools / "ruff", "check", *ruff, *group)
        if folder != TYPED_WITH_THE_PACKAGE:
            path = ":".join([*roots, "docs/examples/python-grpc"])
            yield run("env", f"MYPYPATH={path}", tools / "mypy", *mypy, *group)


def shell(files: list[Path]) -> Iterator[bool]:
    yield from (run("bash", "-n", file) for file in files)
    need("shellcheck")
    options = ["--severity=warning", "--external-sources", "--source-path=scripts:SCRIPTDIR"]
    alone = [file for file in newer(files) if not SOURCED_BY_RELEASE.fullmatch(str(file))]
    yield run("shellcheck", "--shell=bash", *options, *alone)


def go(files: list[Path]) -> Iterator[bool]:
    """A suite that makes a module for a single file also vets that file."""
    need("go", "gofmt")
    changes = subprocess.run(["gofmt", "-d", *files, *examples(".go")], stdout=subprocess.PIPE)
    print(changes.stdout.decode(), end="", flush=True)
    yield not changes.returncode and not changes.stdout
    for module in {one for file in newer(files) for one in file.parents}:
        if (module / "go.mod").exists():
            yield run("go", "vet", "./...", cwd=module)
            yield run(libraries.staticcheck(), "./...", cwd=module)


def java(files: list[Path]) -> Iterator[bool]:
    """The suites also compile their programs with `javac -Xlint -Werror`."""
    need("java", "mvn")
    jvm = ["java", *builds.QUICK_JVM, "-Dorg.checkstyle.google.severity=error"]
    checkstyle = ["-cp", builds.maven_class_path("linters"), "com.puppycrawl.tools.checkstyle.Main"]
    yield run(*jvm, *checkstyle, "-c", "/google_checks.xml", *newer(files))


def node(files: list[Path]) -> Iterator[bool]:
    need("node", "npm")
    yield from (run("node", "--check", file) for file in [*files, *examples(".mjs")])
    place = once("node", [f"npm install --ignore-scripts --no-audit --prefix . {NODE_TOOLS}"])
    shutil.copy("tests/compat/page/eslint.config.js", place / "eslint.config.mjs")
    # Node looks for packages only above a file.
    for file in newer(files):
        (place / file).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(file, place / file)
    for command in (
        "prettier --check --print-width 100",
        "eslint",
        "tsc --noEmit --strict --checkJs --skipLibCheck --module node16 --types node",
    ):
        yield run(*f"node_modules/.bin/{command}".split(), *newer(files), cwd=place)


def c(files: list[Path]) -> Iterator[bool]:
    need("cc")
    yield run("cc", "-Wall", "-Wextra", "-Werror", "-fsyntax-only", *newer(files))


def php(files: list[Path]) -> Iterator[bool]:
    need("php")
    yield from (run("php", "-l", file) for file in files)


LINTERS = {".py": python, ".sh": shell, ".go": go, ".java": java, ".js": node, ".c": c, ".php": php}


def kind(file: Path) -> str:
    if not file.suffix and re.match(rb"#!.*\b(ba)?sh\b", file.read_bytes()):
        return ".sh"
    return ".js" if file.suffix in (".mjs", ".cjs") else file.suffix


def main() -> None:
    names = [linter.__name__ for linter in LINTERS.values()]
    if not set(sys.argv[1:]) <= set(names):
        sys.exit(f"The languages are: {' '.join(names)}")
    files = [file for file in tracked() if not PACKAGED.fullmatch(str(file))]
    failed = []
    for suffix, linter in LINTERS.items():
        if linter.__name__ not in (sys.argv[1:] or names):
            continue
        try:
            results = list(linter([file for file in files if kind(file) == suffix]))
        except Unavailable as why:
            skip(f"the linters for {linter.__name__}: {why}")
            continue
        except Broken as why:
            print(why, flush=True)
            results = [False]
        if not all(results):
            failed.append(linter.__name__)
    sys.exit(f"These languages failed: {' '.join(failed)}" if failed else 0)


if __name__ == "__main__":
    main()
