"""Tests the client libraries. `scripts/languages --help` describes the commands."""

import os
import re
import shutil
import signal
import statistics
import sys
import time
import traceback
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial

import builds
import campaigns  # noqa: F401 (It adds its scenarios.)
import deaths
import election
import fleet
import frozen
import holders
import leaders  # noqa: F401 (It adds its scenarios.)
import libraries
import logins
import losses
import rust_manual
import settings
import silence  # noqa: F401 (It adds its scenarios.)
import storm
import terms  # noqa: F401 (It adds its scenarios.)
import writes  # noqa: F401 (It adds its scenarios.)
from drivers import Stage
from scenarios import SCENARIOS
from testbed import Failed, output, same
from workshop import Unavailable, skip

PARTS = ["lint", "unit", "manual", "settings", "suite", "control", "fence", "election", "storm"]
# The suite without a number has them all. `fleet` is the trial of the manuals' importers.
RULES = [*map(str, range(1, 32)), "fleet"]
# What etcd's client must be caught at.
CONTROLS = {"1-cut_off": "beside a successor", "3-forced_release": "never reported `lost`"}
# The manual's holder on generated stubs keeps rules 1 to 8. It has no watches.
FOR_STUBS = re.compile(
    r"[12568]-.*|3-forced_release.*|4-(hung_member|narrow_link|rolling_restart)|7-place_in.*"
)
THREE_MEMBERS = re.compile(
    r"4-(hung_member( |_behind_(nginx|haproxy))|narrow_link|rolling_restart)|7-|10-|25-"
    r"|30-|31-dying"
)
Tests = dict[str, Callable[[], object]]


@contextmanager
def staged(title: str, commands: dict[str, list[str]]) -> Iterator[Stage]:
    directory = builds.WORK / "runs" / title
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    with ExitStack() as cleanups:
        yield Stage(directory, commands, cleanups)


def play(title: str, scenario: Callable[[Stage], None], commands: dict[str, list[str]]) -> None:
    with staged(title, commands) as stage:
        try:
            scenario(stage)
        except Failed as error:
            stage.failures["all"] = str(error)
    if stage.failures:
        raise Failed("".join(f"\n  {client}: {why}" for client, why in stage.failures.items()))


def control(title: str) -> None:
    """On a busy machine, etcd's client may keep a rule by luck, so it has three runs to fail."""
    for _ in range(3):
        with staged(f"control-{title}", {"etcd": builds.go("versus")}) as stage:
            SCENARIOS[title](stage)
        if CONTROLS[title] in stage.failures.get("etcd", ""):
            return
    raise Failed(f"the scenario didn't catch etcd's client: {stage.failures}")


def run_one(title: str, test: Callable[[], object]) -> str:
    begun = time.monotonic()
    try:
        test()
    except Unavailable as why:
        skip(f"{title}: {why}")
        return "skipped"
    except Exception as why:
        print(
            f"FAILED: {title}: {why if isinstance(why, Failed) else traceback.format_exc()}",
            flush=True,
        )
        # `scripts/test` prints this file at its end, where a shortened log still has it.
        with open(os.environ.get("TEST_REPORT") or os.devnull, "a", encoding="utf-8") as report:
            print(f"failed: {title}:", " ".join(str(why).split())[-600:], file=report)
        return "failed"
    print(f"ok: {title}, {time.monotonic() - begun:.0f} s", flush=True)
    return "passed"


def run(tests: Tests, at_once: int) -> dict[str, str]:
    with ThreadPoolExecutor(at_once) as pool:
        return dict(zip(tests, pool.map(run_one, tests, tests.values()), strict=True))


def clients(names: list[str]) -> dict[str, str]:
    known = [*PARTS, *builds.DRIVERS, *RULES]
    if unknown := set(names) - set(known):
        sys.exit(f"There is no {' or '.join(unknown)}. The names are: {' '.join(known)}")
    rules = [name for name in RULES if name in names]
    parts = [name for name in PARTS if name in names] + (["suite"] if rules else []) or PARTS
    chosen = [name for name in builds.DRIVERS if name in names] or list(builds.DRIVERS)

    # Compilers come first, because they would starve the leases of the scenarios.
    results = run({f"build {name}": builds.DRIVERS[name] for name in chosen}, len(chosen))
    commands = {one: builds.DRIVERS[one]() for one in chosen if results[f"build {one}"] == "passed"}
    stubs = {"stubs": commands.pop("stubs")} if "stubs" in commands else {}
    ours: list[str] = [name for name in ("go", "java") if name in commands]
    busy: Tests = {}
    waiting: Tests = {}
    if ours and "fence" in parts:
        busy["fence"] = partial(play, "fence", partial(election.fence, clients=ours), {})
    if ours and "settings" in parts:
        busy["settings"] = partial(play, "settings", partial(settings.check, clients=ours), {})
    if stubs and "suite" in parts and not rules:
        busy["the holder releases at once"] = partial(output, *builds.on_stubs("release.py"))
    for name in ours:
        for part in [part for part in PARTS[:3] if part in parts]:
            busy[f"{name}-{part}"] = partial(
                play, f"{name}-{part}", getattr(libraries, f"{name}_{part}"), {}
            )
    for title, scenario in SCENARIOS.items():
        cast = commands | (stubs if FOR_STUBS.fullmatch(title) else {})
        if title.startswith("18-"):
            cast.pop("rust", None)  # A guard belongs to no task, so Rust has no nesting to see.
        if cast and "suite" in parts and title.split("-")[0] in (rules or RULES):
            waiting[f"{title} ({', '.join(cast)})"] = partial(play, title, scenario, cast)
        if "go" in commands and "control" in parts and title in CONTROLS:
            busy["build etcd's driver"] = partial(builds.go, "versus")
            waiting[f"etcd's client fails {title}"] = partial(control, title)
    if "rust" in commands and "suite" in parts and "1" in (rules or RULES):
        waiting["1-giving_up (commands)"] = partial(play, "commands", losses.commands_give_up, {})
    if "suite" in parts and "fleet" in (rules or RULES):
        for name in commands:
            busy[f"build the importer in {name}"] = partial(fleet.importer, name)
            trial = partial(fleet.trial, client=name)
            waiting[f"fleet ({name})"] = partial(play, f"fleet-{name}", trial, {})
    # Its lock example has the default timeout, which a cold JVM beside compilers can use up.
    alone = {title: busy.pop(title) for title in busy.keys() & {"java-manual"}}
    if "java" in commands and "manual" in parts:
        alone["java-shedlock"] = partial(play, "java-shedlock", libraries.java_shedlock, {})
    if "rust" in commands and "manual" in parts:
        busy["build Rust's manual"] = rust_manual.build
        alone["rust-manual"] = partial(play, "rust-manual", rust_manual.examples, {})
        alone["rust-programs"] = partial(play, "rust-programs", rust_manual.short_programs, {})
    # So many watches would starve the leases of other scenarios.
    alone |= {title: waiting.pop(title) for title in list(waiting) if "in_turns" in title}
    candidates = [name for name in election.CLIENTS if name in commands]
    if len(candidates) > 1 and "election" in parts:
        # Other scenarios would starve its short leases.
        compete = partial(election.compete, seconds=0, clients=candidates)
        alone["election"] = partial(play, "election", compete, {})
    if commands and "storm" in parts:
        alone["storm"] = partial(storm.quick, list(commands))
    results |= run(busy, 3) | run(alone, 1)
    # On two processors, more members at once starve each other, and lose their leases.
    large = {title: waiting.pop(title) for title in list(waiting) if THREE_MEMBERS.match(title)}
    with ThreadPoolExecutor() as pool:
        beside = pool.submit(run, large, 2)
        return results | run(waiting, 2) | beside.result()


def survive_deaths(words: list[str]) -> str:
    numbers = [int(word) for word in words if word.isdecimal()]
    names = [word for word in words if not word.isdecimal()] or election.CLIENTS
    if len(numbers) > 1 or set(names) - set(election.CLIENTS):
        sys.exit(f"Give at most one number, and any of these names: {' '.join(election.CLIENTS)}")
    survive = partial(deaths.survive, count=numbers[0] if numbers else 100)
    drivers = {name: builds.DRIVERS[name]() for name in names}
    return run_one("deaths", partial(play, "deaths", survive, drivers))


def bench(stage: Stage, count: int) -> None:
    class_path = f"{builds.java_library()}:{builds.maven_class_path('jetcd')}"
    class_path = builds.javac(class_path, stage.directory, builds.HERE / "java/Versus.java")
    programs = {"Go": builds.go("versus"), "Java": ["java", "-cp", class_path, "Versus"]}
    members = stage.cluster(3)
    members.proxy.addresses = members.endpoints.split(",")  # Clients reach the members directly.
    members.flags, members.disks = [], stage.directory
    members.start()
    print(f"Locks and releases per second: medians of {count} pairs of rounds, after a warm-up")
    variables = members.environment | members.operator
    for language, command in programs.items():
        for threads in ("1", "16"):
            lines = output(*command, threads, str(count * 3 // 2), env=variables)
            pairs = [tuple(map(float, line.split())) for line in lines.splitlines()[count // 2 :]]
            same("the pairs", len(pairs), count)
            # Other load changes little within a pair, so ratios are steadier than rates.
            low, ratio, high = statistics.quantiles(ours / theirs for ours, theirs in pairs)
            ours, theirs = map(statistics.median, zip(*pairs, strict=True))
            print(
                f"{language:4} {threads:>2} threads: ours {ours:5.0f}, etcd's {theirs:5.0f}, "
                f"ratio {ratio:.2f} (quartiles {low:.2f} and {high:.2f})",
                flush=True,
            )


def main() -> None:
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    builds.WORK.mkdir(parents=True, exist_ok=True)
    match sys.argv[1:]:
        case ["clients", *names]:
            results = list(clients(names).values())
        case ["election", *rest] if len(rest) < 2 and all(word.isdecimal() for word in rest):
            seconds = int(rest[0]) if rest else 600
            compete = partial(election.compete, seconds=seconds, clients=election.CLIENTS)
            results = [run_one("election", partial(play, "long-election", compete, {}))]
        case ["holders", *rest] if len(rest) < 2 and all(word.isdecimal() for word in rest):
            share = partial(holders.share, seconds=int(rest[0]) if rest else 600)
            driver = {"stubs": builds.DRIVERS["stubs"]()}
            results = [run_one("holders", partial(play, "holders", share, driver))]
        case ["frozen", *rest] if len(rest) < 2 and all(word.isdecimal() for word in rest):
            compare = partial(frozen.measure, times=max(int(rest[0]), 1) if rest else 10)
            drivers = {name: builds.DRIVERS[name]() for name in election.CLIENTS}
            results = [run_one("frozen", partial(play, "frozen", compare, drivers))]
        case ["deaths", *rest]:
            results = [survive_deaths(rest)]
        case ["logins", *rest] if len(rest) < 2 and all(word.isdecimal() for word in rest):
            rotate = partial(logins.crowd, count=max(int(rest[0]), 5) if rest else 1000)
            drivers = {name: builds.DRIVERS[name]() for name in election.CLIENTS}
            results = [run_one("logins", partial(play, "logins", rotate, drivers))]
        case ["bench", *rest] if len(rest) < 2 and all(word.isdecimal() for word in rest):
            measure = partial(bench, count=max(int(rest[0]), 2) if rest else 200)
            results = [run_one("bench", partial(play, "bench", measure, {}))]
        case _:
            sys.exit("Unknown arguments; see scripts/languages --help.")
    print(", ".join(f"{results.count(kind)} {kind}" for kind in ("passed", "failed", "skipped")))
    if "failed" in results:
        sys.exit(f"The logs are in {builds.WORK / 'runs'}.")


if __name__ == "__main__":
    main()
