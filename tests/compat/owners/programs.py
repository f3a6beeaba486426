"""Turns the examples into programs, each in a directory of its own."""

from __future__ import annotations

import dataclasses
import shlex
import shutil
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

import builds
import rust_manual
from example import Example
from page import languages
from testbed import output
from workshop import Workshop, need

JOBS = Path(__file__).resolve().parent / "jobs"
WORK = builds.WORK / "owners"
IMPORTS = {".py": "import steps\n", ".mjs": 'import * as steps from "./steps.mjs";\n'}
REPORTS_PY = "import steps\n\ndef build_report():\n    steps.command()\n    return 'done'\n"
REPORTS_MJS = 'export { buildReport } from "./steps.mjs";\n'


@dataclass
class Program:
    """A case links the files of `place` into its own directory, and runs `command` there."""

    place: Path
    command: str
    variables: dict[str, str] = field(default_factory=dict)


Examples = list[tuple[Example, str]]


def file_name(example: Example) -> str:
    return Path(example.source.partition(":")[2]).name


def save(example: Example, text: str, name: str, *jobs: str, below: Path = WORK) -> Path:
    """Writes the example with its job, and returns the directory."""
    place = below / "programs" / example.name
    shutil.rmtree(place, ignore_errors=True)
    place.mkdir(parents=True)
    (place / name).write_text(IMPORTS.get(Path(name).suffix, "") + example.with_job(text))
    for job in ("job.sh", *jobs):
        shutil.copy(JOBS / job, place)
    return place


def shell(example: Example, text: str) -> Program:
    return Program(save(example, text, "example.sh"), "bash example.sh")


def http(example: Example, text: str) -> Program:
    name = file_name(example)
    if name.endswith(".go"):
        return go(example, text)
    interpreter = {"hold.sh": "bash", "hold.py": "python3", "hold.mjs": "node"}[name]
    need("curl", interpreter)
    return Program(save(example, text, name, "steps.py", "steps.mjs"), f"{interpreter} {name}")


def python(example: Example, text: str) -> Program:
    name = file_name(example)
    place = save(example, text, name, "steps.py")
    (place / "reports.py").write_text(REPORTS_PY)
    shutil.copy(builds.ROOT / "src/python/tests/programs/celeryconfig.py", place)
    packages = builds.packages()
    variables = {"PATH": f"{packages}/venv/bin", "PYTHONPYCACHEPREFIX": f"{packages}/pycache"}
    return Program(place, example.command or f"python {name}", variables)


def node(example: Example, text: str) -> Program:
    """The installation has compiled the page's TypeScript, so the job goes into its result."""
    application = builds.packages() / "node/application"
    name = file_name(example)
    if name.endswith(".mts"):
        name = name.replace(".mts", ".mjs")
        text = (application / "dist" / name).read_text(encoding="utf-8")
    place = save(example, text, name, "steps.mjs", below=application)
    (place / "reports.mjs").write_text(REPORTS_MJS)
    return Program(place, example.command or f"node {name}")


def go(example: Example, text: str) -> Program:
    need("go")
    place = save(example, text, "main.go", "steps.go")
    output("go", "build", "-o", place / "program", *place.glob("*.go"), cwd=builds.HERE / "go")
    return Program(place, "./program")


def java(example: Example, text: str) -> Program:
    path = Path(example.source.partition(":")[2])
    jobs = ["Steps.java", *["Scheduled.java"] * (path.parent.name == "locking")]
    place = save(example, text, path.name, *jobs)
    library = builds.java_library()
    # The examples in a package need Spring.
    libraries = builds.maven_class_path("spring") if path.parent.name else library
    class_path = builds.javac(libraries, place / "classes", *place.glob("*.java"))
    main = example.command.removeprefix("java ") or ".".join(path.with_suffix("").parts)
    return Program(place, shlex.join(["java", *builds.QUICK_JVM, "-cp", class_path, main]))


def folder(example: Example, text: str) -> Program:
    """Builds a folder of docs/examples with the commands of its page."""
    name, _, file = example.source.partition(":")[2].partition("/")
    [printed] = [one for one in languages(builds.ROOT / "docs/languages.md") if one.name == name]
    suffix = Path(file).suffix
    job = {".py": "steps.py", ".go": "steps.go", ".java": "src/jobs/Steps.java"}[suffix]
    files = {
        file: IMPORTS.get(suffix, "") + example.with_job(text),
        job: (JOBS / Path(job).name).read_text(encoding="utf-8"),
    }
    language = dataclasses.replace(printed, files=printed.files | files)
    workshop = Workshop(WORK / "folders", builds.ROOT / "proto")
    workshop.prepare(language)
    steps = " 5" if name.endswith("-etcd") else ""
    return Program(workshop.place(language), f"{language.program} nightly-job{steps}")


def rust(examples: Examples) -> list[Program]:
    """One program has all examples as modules, because each link takes seconds."""
    rust_manual.create_project()
    sources = rust_manual.PROJECT / "examples/owners"
    shutil.rmtree(sources, ignore_errors=True)
    sources.mkdir(parents=True)
    shutil.copy(JOBS / "steps.rs", sources)
    modules, arms, programs = ["#![allow(unused)]", "mod steps;"], [], []
    for number, (example, text) in enumerate(examples):
        start = "pub fn start() { main().unwrap() }"
        (sources / f"example{number}.rs").write_text(f"{example.with_job(text)}\n{start}\n")
        modules.append(f"mod example{number};")
        arms.append(f'"{number}" => example{number}::start(),')
        program = rust_manual.PROJECT / "target/debug/examples/owners"
        programs.append(Program(JOBS, shlex.join([str(program), str(number)])))
    choice = "match std::env::args().nth(1).unwrap().as_str() {"
    main = [*modules, "fn main() {", choice, *arms, "_ => unreachable!(),", "}}"]
    (sources / "main.rs").write_text("\n".join(main))
    rust_manual.cargo_build("--example=owners")
    return programs


def one_by_one(build: Callable[[Example, str], Program]) -> Callable[[Examples], list[Program]]:
    return lambda examples: [build(example, text) for example, text in examples]


BUILDERS: dict[str, Callable[[Examples], list[Program]]] = {
    "rust": rust,
    **{one.__name__: one_by_one(one) for one in (shell, http, python, node, go, java, folder)},
}
