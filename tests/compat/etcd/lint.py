"""Checks format, lint and types of this folder."""

import shutil
import sys

import builds
import libraries
from builds import QUICK_JVM, ROOT
from check import TOOLS
from install import HERE, NODE_PACKAGES, NPM_INSTALL, once
from testbed import Failed, output, same
from workshop import Broken, Unavailable, need, skip

NODE_TOOLS = "eslint@10.17.0 @eslint/js@10.0.1 globals@17.15.0 prettier@3.10.3 typescript@7.1.2"


def check_python() -> None:
    tools = once("python-linters", ["python3 -m venv .", f"bin/pip install {TOOLS}"]) / "bin"
    output(tools / "ruff", "format", "--diff", "--no-cache", HERE)
    output(tools / "ruff", "check", "--no-cache", HERE)
    output(tools / "mypy", "--config-file", HERE / "mypy.ini", *HERE.rglob("*.py"))


def check_go() -> None:
    need("go")
    same("the files that gofmt would change", output("gofmt", "-l", HERE), "")
    output("go", "vet", cwd=HERE / "calls")
    output(libraries.staticcheck(), cwd=HERE / "calls")


def check_java() -> None:
    """The build runs `javac -Xlint:all -Werror`."""
    need("java", "mvn")
    java = ["java", *QUICK_JVM, "-Dorg.checkstyle.google.severity=error"]
    checkstyle = ["-cp", builds.maven_class_path("linters"), "com.puppycrawl.tools.checkstyle.Main"]
    output(*java, *checkstyle, "-c", "/google_checks.xml", HERE / "holders")


def check_node() -> None:
    need("node", "npm")
    packages = f"{NODE_TOOLS} {NODE_PACKAGES} @types/node@20.19.0"
    place = once("node-linters", [f"{NPM_INSTALL} {packages}"])
    shutil.copy(HERE / "holders/holder.mjs", place)
    shutil.copy(ROOT / "tests/compat/page/eslint.config.js", place / "eslint.config.mjs")
    for command in (
        "prettier --check --print-width 100",
        "eslint",
        "tsc --noEmit --strict --checkJs --skipLibCheck --module node16 --types node",
    ):
        output(*f"node_modules/.bin/{command} holder.mjs".split(), cwd=place)


def check_shell() -> None:
    need("shellcheck")
    output("shellcheck", "--severity=warning", "--external-sources", HERE / "run")


def main() -> None:
    failed = False
    for check in (check_python, check_go, check_java, check_node, check_shell):
        try:
            check()
        except Unavailable as why:
            skip(f"etcd's comparison, {check.__name__}: {why}")
        except (Broken, Failed) as why:
            print(f"FAILED: {check.__name__}: {why}")
            failed = True
    sys.exit(failed)


if __name__ == "__main__":
    main()
