"""The linters, own tests and manual pages of the Go module and the Java library."""

import os
import re
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

import builds
import services
from builds import HERE, QUICK_JVM, ROOT, WORK
from drivers import Stage
from page import FENCED
from testbed import output, same, until
from workshop import Workshop

GO, JAVA = ROOT / "src/go", ROOT / "src/java"
# Each program of a page, and a line that it prints. The pages' other examples are only compiled.
PROGRAMS = {
    "lock": "fencing token",
    "leader": "leading with token",
    "watch": "config/colour = blue",
}


def staticcheck() -> Path:
    """conda-forge's build saves a minute of compiling."""
    command = 'GOBIN="$PWD/tool/bin" go install honnef.co/go/tools/cmd/staticcheck@v0.7.0'
    if shutil.which("micromamba"):
        command = 'micromamba create -qy -p "$PWD/tool" -c conda-forge staticcheck=2026.1'
    return Workshop(WORK, ROOT / "proto").once("staticcheck", [command]) / "tool/bin/staticcheck"


def go_lint(stage: Stage) -> None:
    same("the files that gofmt would change", output("gofmt", "-l", GO, HERE / "go"), "")
    for linter in (["go", "vet"], [str(staticcheck())]):
        output(*linter, "./...", "ringfence/...", cwd=HERE / "go")
    workshop = Workshop(WORK.parent / "languages", ROOT / "proto")
    workshop.provide_protoc()
    output(GO / "generate.sh", stage.directory, env=workshop.environment)
    fresh, committed = (
        {file.name: file.read_bytes() for file in (place / "ringfencepb").glob("*.pb.go")}
        for place in (stage.directory, GO)
    )
    same(
        f"ringfencepb is current; if not, copy it from {stage.directory}", fresh == committed, True
    )


def java_lint(_: Stage) -> None:
    """The builds run `javac -Xlint:all -Werror`. This adds Checkstyle, with Google's rules."""
    checkstyle = ["-cp", builds.maven_class_path("linters"), "com.puppycrawl.tools.checkstyle.Main"]
    strict = "-Dorg.checkstyle.google.severity=error"
    output(
        "java",
        *QUICK_JVM,
        strict,
        *checkstyle,
        "-c",
        "/google_checks.xml",
        JAVA / "main",
        JAVA / "test",
        HERE / "java",
    )


def go_unit(_: Stage) -> None:
    output("go", "test", "-race", "-vet=off", "-count=1", "ringfence", cwd=HERE / "go")


def junit(place: Path, sources: list[Path]) -> str:
    class_path = builds.javac(builds.java_library(), place / "classes", *sources)
    launcher = ["org.junit.platform.console.ConsoleLauncher", "execute", "--fail-if-no-tests"]
    output("java", *QUICK_JVM, "-cp", class_path, *launcher, f"--scan-classpath={place}/classes")
    return class_path


def java_unit(stage: Stage) -> None:
    junit(stage.directory, list((JAVA / "test").rglob("*.java")))


def save_examples(language: str, place: Path) -> str:
    page = (ROOT / f"docs/{language}.md").read_text(encoding="utf-8")
    for kind, name, text in FENCED.findall(page):
        if kind == language:
            (place / name).parent.mkdir(parents=True, exist_ok=True)
            (place / name).write_text(text, encoding="utf-8")
    return page


def run_examples(stage: Stage, command: Callable[[str], list[str]], service: list[str]) -> None:
    members = stage.cluster()
    members.start()
    members.cli("kv", "put", "config/colour", "blue")

    def run(name: str) -> None:
        log = stage.directory / f"{name}.log"
        with log.open("w") as file:
            program = subprocess.Popen(
                command(name), env=members.environment | members.operator, stdout=file, stderr=file
            )
        stage.cleanups.callback(stage.cleanups.enter_context(program).kill)
        until(f"{log} has `{PROGRAMS[name]}`", lambda: PROGRAMS[name] in log.read_text())
        if name == "lock":
            same("the exit code", program.wait(), 0)

    for name in PROGRAMS:
        run(name)
    same("the fenced write", members.api("GET", "kv/report/last")["value"], "done")
    services.operate(stage, members, service)


def go_manual(stage: Stage) -> None:
    """Installs the module with the page's commands. Git finds the page's URL in a local folder."""
    project, origin = stage.directory / "project", stage.directory / "origin"
    page = save_examples("go", project)
    shutil.copytree(GO, origin / "src/go")
    settings = stage.directory / "gitconfig"
    settings.write_text(
        f'[user]\nname = test\nemail = test@example.com\n[url "{origin.as_uri()}"]\n'
        "insteadOf = https://git.example.com/ringfence\n"
        "insteadOf = https://git.example.com/ringfence.git\n"
        '[protocol]\nallow = never\n[protocol "file"]\nallow = always\n'
    )
    variables = {name: value for name, value in os.environ.items() if not name.startswith("GIT_")}
    variables["GIT_CONFIG_GLOBAL"] = str(settings)
    output(
        "sh", "-ec", "git init -qb main; git add .; git commit -qm Go", cwd=origin, env=variables
    )
    install = re.findall(r"^\$ (.*)", page.split("## Installing")[1], re.MULTILINE)
    script = ["go mod init app", *install, "go build -o bin/ ./...", "go test ./..."]
    output("sh", "-ec", "\n".join(script), cwd=project, env=variables)
    workspace = f"go work init . '{origin}/src/go'; go mod verify"
    output("sh", "-ec", workspace, cwd=project, env=variables)
    same("the examples that gofmt would change", output("gofmt", "-l", project), "")
    run_examples(stage, lambda name: [str(project / "bin" / name)], [f"{project}/bin/service"])


def java_manual(stage: Stage) -> None:
    page = save_examples("java", stage.directory)
    same(
        "the page's versions",
        set(re.findall(r"(?:client-|<version>)(\d+\.\d+\.\d+)", page)),
        {builds.VERSION},
    )
    class_path = junit(stage.directory, list(stage.directory.glob("*.java")))
    source = stage.directory / "shop/Service.java"
    spring = builds.javac(builds.maven_class_path("spring"), stage.directory / "spring", source)
    run_examples(
        stage,
        lambda name: ["java", *QUICK_JVM, "-cp", class_path, f"{name.title()}Example"],
        ["java", *QUICK_JVM, "-cp", spring, "shop.Service"],
    )


def java_shedlock(stage: Stage) -> None:
    save_examples("java", stage.directory)
    sources = [*stage.directory.glob("locking/*.java"), HERE / "java/locking/Schedules.java"]
    class_path = builds.javac(builds.maven_class_path("spring"), stage.directory / "out", *sources)
    members = stage.cluster()
    members.start()
    services.schedule(stage, members, ["java", *QUICK_JVM, "-cp", class_path, "locking.Schedules"])
