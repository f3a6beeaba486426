"""Installs Redis' libraries below the target directory, and builds the programs that use them."""

from __future__ import annotations

import os
import shutil
from pathlib import Path
from shlex import quote

from page import FENCED
from workshop import Unavailable, Workshop, need

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
HOME = (ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "redis").resolve()
# Short-lived programs use less processor time without the optimising compiler.
QUICK_JVM = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
PHP_LIBRARIES = ["Symfony/Component/Lock", "Illuminate/Cache", "Illuminate/Redis"]

once = Workshop(HOME, ROOT / "proto").once


def text_of(name: str) -> str:
    """Returns one of these programs, or a named code block of the manual's page."""
    page = (ROOT / "docs/from-redis.md").read_text(encoding="utf-8")
    examples: dict[str, str] = {file: text for _, file, text in FENCED.findall(page)}
    return examples.get(name) or (HERE / name).read_text(encoding="utf-8")


def saved(name: str, place: Path) -> Path:
    place.mkdir(parents=True, exist_ok=True)
    (place / name).write_text(text_of(name), encoding="utf-8")
    return place / name


def python(program: str) -> list[str]:
    packages = "redis==8.1.0 python-redis-lock==4.0.1"
    place = once("python", ["python3 -m venv venv", f"venv/bin/pip install {packages}"])
    return [str(place / "venv/bin/python"), str(saved(program, place))]


def node(program: str) -> list[str]:
    need("node", "npm")
    packages = "ioredis@5.8.2 redlock@5.0.0-beta.2 redis-semaphore@5.8.0"
    place = once("node", [f"npm install --ignore-scripts --no-audit --prefix . {packages}"])
    return ["node", str(saved(program, place))]


def go(program: str) -> list[str]:
    need("go")
    packages = "github.com/go-redsync/redsync/v4@v4.14.0 github.com/redis/go-redis/v9@v9.16.0"
    commands = [
        f"printf %s {quote(text_of(program))} >main.go",
        "go mod init locks",
        f"go get {packages}",
        "go build -mod=mod -buildvcs=false -o program",
        "go vet",
    ]
    return [str(once(program, commands) / "program")]


def java(program: str) -> list[str]:
    need("java", "javac", "mvn")
    plugin = "org.apache.maven.plugins:maven-dependency-plugin:3.8.1"
    commands = [
        f'export MAVEN_OPTS="{" ".join(QUICK_JVM)} $MAVEN_OPTS"',
        f"cp {quote(str(HERE / 'pom.xml'))} .",
        f"mvn -q -B -DoutputDirectory=. {plugin}:copy-dependencies",
    ]
    jars = f"{once('jars', commands, text_of('pom.xml'))}/*"
    words = ["javac", *(f"-J{flag}" for flag in QUICK_JVM), "-Xlint:all,-path", "-Werror"]
    words += ["-d", ".", "-cp", jars, str(HERE / program)]
    classes = once(program, [" ".join(map(quote, words))], text_of(program) + text_of("pom.xml"))
    return ["java", *QUICK_JVM, "-cp", f"{classes}:{jars}", Path(program).stem]


def php(program: str) -> list[str]:
    need("php")
    for library in PHP_LIBRARIES:
        if not Path("/usr/share/php", library).exists():
            raise Unavailable(f"Debian's package with {library} isn't installed")
    return ["php", str(HERE / program)]


def redis_server() -> str:
    """Debian's redis-tools has the server under another name, and starts no service."""
    if found := shutil.which("redis-server"):
        return found
    need("redis-check-rdb")
    return str(once("server", ['ln -s "$(which redis-check-rdb)" redis-server']) / "redis-server")
