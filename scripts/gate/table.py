"""Every step of scripts/verify, scripts/test and .ci/run. step.py explains the fields.

A step stands below those that it needs or waits for. Its command can call the functions of
scripts/lib.sh, and of its tier's file: install.sh, verify.sh, systems.sh, or else test.sh.

Plain `.ci/run` runs every step, except those inside `only_in_all` and the whole suites inside
`sampled`. It has no time to spare, so give a long suite a sample.
"""

from __future__ import annotations

from dataclasses import replace

from step import Lane, Step

NATIVE, TOOLS, IDLE, REAL = Lane
RELEASED = "tests/compat/released/run"
HICCUPS = "tests/compat/hiccups/run"
CLIENTS = "scripts/languages clients"
# The clients' rules that keep two holders apart, and events complete.
SAFETY_RULES = "1 2 3 5 6 8 9 10 11 12 15 16"
# The rules that keep a service's leader working without an operator.
SERVICE_RULES = "26 27"
# The rules that hide one member's death from a program.
DEATH_RULES = "30 31"
# These take long, so every run has them only for Rust, on which Python and Node build.
FAILOVER_RULES = "4 7"


def install(name: str, command: str) -> Step:
    return Step(name, "install", TOOLS, command)


def verify(name: str, lane: Lane, command: str, after: str = "") -> Step:
    return Step(f"verify/{name}", "verify", lane, command, after=tuple(after.split()))


def build(name: str, lane: Lane, command: str) -> Step:
    return Step(name, "build", lane, command, always=False)


def real(name: str, tier: str, command: str, needs: str = "build-programs") -> Step:
    return Step(name, tier, REAL, command, tuple(needs.split()))


def simulated(name: str, command: str, tier: str = "long") -> Step:
    return Step(name, tier, IDLE, command, ("build-simulation",))


def seeds(name: str, options: str, tier: str = "long") -> Step:
    return simulated(name, f"scripts/simulate {options}", tier)


def measure(script: str, arguments: str = "") -> Step:
    return real(f"measure/{script}", "measure", f"unoptimised scripts/{script} {arguments}")


def only_in_all(*steps: Step) -> list[Step]:
    return [replace(step, always=False) for step in steps]


def sampled(whole: Step, sample: str) -> list[Step]:
    """Plain `.ci/run` runs the command `sample` in place of the whole suite."""
    needs = tuple(need.replace("build-all-tests", "build-slow-tests") for need in whole.needs)
    return [Step(f"{whole.name}/sample", "samples", whole.lane, sample, needs), *only_in_all(whole)]


# fmt: off
STEPS = [
    install("install", "install_common"),
    install("install-browser", "install_browser"),
    install("install-redis", "install_redis"),
    *only_in_all(install("install-packaging", "install_packaging"),
                 install("install-containers", "install_containers"),
                 install("install-arm", "install_arm"),
                 install("install-measuring", "install_measuring")),

    # The packages' check often waits for downloads, so it runs while the linters can use all
    # processors. Both checks may install cargo-deny, so they share a lane.
    verify("licences", NATIVE, "licences"),
    verify("packages", NATIVE, "scripts/packages check", after="install"),
    # One call of cargo keeps more processors busy than several, so the widest build comes first.
    build("build-all-tests", NATIVE, "build_all_tests"),
    build("build-slow-tests", NATIVE, "build_slow_tests"),
    build("build-tests", NATIVE, "build_default_tests"),
    # The manual and the conformance suite run these examples.
    build("build-programs", NATIVE,
          "build_programs --example={leader,fenced_postgres,conformance_driver}"),
    build("build-broken-disk", NATIVE, "broken_disk --no-run"),

    verify("format", TOOLS, "cargo fmt --all --check"),
    verify("gate", TOOLS, "python3 -B scripts/gate/test_gate.py"),
    verify("lint", TOOLS, "lint"),
    verify("links", TOOLS, "scripts/manual links"),
    # With --workspace, cargo builds the same dependencies as for scripts/test.
    verify("structure", NATIVE, "cargo test --locked --workspace --test lint"),
    verify("clippy", NATIVE, "clippy"),
    verify("released-crates", NATIVE, f"{RELEASED} rust"),
    *only_in_all(verify("rustdoc", NATIVE, "document"),
                 verify("versus", NATIVE, "versus", after="install")),
    verify("programs", TOOLS, "same_features"),
    verify("model", TOOLS, "tests/model/run lint"),
    verify("protobuf", TOOLS, "scripts/protobuf check"),
    verify("page", TOOLS, "scripts/page check"),
    verify("release", TOOLS, "scripts/release check"),
    verify("released-apis", TOOLS, f"{RELEASED} proto python node go java"),

    build("build-last-release", TOOLS, "find_last_release"),
    *only_in_all(Step("macos", "systems", TOOLS, "check_macos"),
                 Step("windows", "systems", TOOLS, "check_windows")),

    build("build-simulation", IDLE, "scripts/simulate --build"),
    build("build-sample", IDLE, "sample --list >/dev/null"),
    Step("sample", "default", IDLE, "sample --seeds 2 --from 1", needs=("build-sample",)),
    # This has the scenarios and the kept schedules.
    simulated("simulation", "simulated_test --no-fail-fast"),
    seeds("seeds", "--seeds 82 --from 3"),
    simulated("patterns", "pattern_seeds"),
    seeds("hiccup-seeds", "--profile hiccups --seeds 10"),
    seeds("moments", "--profile moments --seeds 6"),
    seeds("zookeeper-seeds", "--profile zookeeper --seeds 6"),
    seeds("redis-seeds", "--profile redis --seeds 6"),
    seeds("sets", "--profile sets --seeds 6"),
    seeds("damage-seeds", "--profile damage --seeds 6"),
    Step("model", "long", IDLE, "tests/model/run"),
    # At its low priority, this fills the time in which the real clusters wait.
    verify("clippy-simulated", IDLE, "linted_simulation check --all-targets"),
    *only_in_all(
        verify("rustdoc-simulated", IDLE,
               "linted_simulation doc --no-deps --document-private-items"),
        seeds("determinism", "--check-determinism 8"),
        # The planted mistakes test the checkers.
        seeds("bug-bank", "--bug-bank quick"),
        seeds("whole-bug-bank", "--bug-bank --starts 1", "mistakes"),
        seeds("fresh-seeds", '--seeds 500 --from "$(fresh_seed)"', "search"),
    ),

    real("rust", "default", "with_own_tmp default_tests", "build-tests"),
    # This has the faults, and the data of released versions.
    real("slow-rust", "long", "slow_tests", "build-slow-tests"),
    *sampled(real("one-worker", "long", "one_worker", "build-slow-tests"),
             "one_worker native::locks:: etcd::watches:: etcd::lists::"),
    # The sample has the tests of the product: the power cuts, and a short round of torture.
    *sampled(real("test-tools", "long", "tool_tests", "build-all-tests"), "crash_tests"),
    *sampled(real("applications", "long", "application_tests", "build-slow-tests"),
             "application_sample"),
    *sampled(real("overload", "long", "overload_tests", "build-slow-tests"),
             "overload_tests writes_without_pause"),
    *only_in_all(real("broken-disk", "long", "broken_disk", "build-broken-disk"),
                 real("torture", "long", "torture")),
    *sampled(real("naps", "long", "naps 120"), "naps 15"),
    *sampled(real("hiccups", "long", f"{HICCUPS} sample && {HICCUPS} elections --times 10"),
             f"{HICCUPS} sample"),
    *sampled(real("disks", "long", "tests/compat/disks/run"),
             "tests/compat/disks/run ext4 full-pool appends"),
    real("terminals", "long", "tests/compat/terminals/run"),
    real("strangers", "long", "tests/compat/strangers/run"),
    *sampled(real("owners", "compat", "tests/compat/owners/run"), "tests/compat/owners/run sample"),
    *sampled(real("damage", "long", "tests/compat/disks/run damage"),
             "tests/compat/disks/run damage sample"),
    *sampled(real("mounts", "long", "tests/compat/disks/run mounts"),
             "tests/compat/disks/run mounts --seeds 3 --steps 4"),
    real("failed-calls", "long", "python tests/compat/disks/failed_calls.py"),
    real("released-programs", "compat", f"{RELEASED} programs"),
    *sampled(real("languages", "compat", "scripts/languages"),
             "scripts/languages examples python-grpc"),
    *sampled(real("redis", "compat", "scripts/redis"), "scripts/redis python node php cli"),
    *sampled(real("etcd", "compat", "tests/compat/etcd/run"),
             "tests/compat/etcd/run --server ringfence --only large"),
    *sampled(real("packages", "compat", "package_tests"), "package_sample"),
    *sampled(real("clients", "compat",
                  f"{CLIENTS} suite control fence election storm && scripts/languages deaths"),
             f"{CLIENTS} fence election {SAFETY_RULES} {SERVICE_RULES} {DEATH_RULES}"
             f" && {CLIENTS} rust {FAILOVER_RULES}"),
    *sampled(real("libraries", "compat", f"{CLIENTS} go java lint unit manual settings"),
             f"{CLIENTS} go java lint unit"),
    *only_in_all(
        real("rust-manual", "compat", f"{CLIENTS} rust manual"),
        real("orders", "compat",
             'python scripts/internal/orders/main.py "$binaries" --unattended'),
        real("doctests", "compat", "with_own_tmp cargo_test --workspace --doc", needs=""),
        real("release", "compat", "scripts/release test"),
        real("runbooks", "compat", "scripts/manual runbooks"),
    ),
    real("demo", "compat",
         'python scripts/internal/demo.py "$binaries" | python tests/compat/manual/demo_lines.py'),
    *sampled(real("openapi", "compat", "scripts/openapi"), "scripts/openapi --sample"),
    real("manual", "compat", "scripts/manual"),
    *sampled(real("zookeeper", "compat", "scripts/zookeeper"), "scripts/zookeeper cli c curator"),
    real("page", "compat", "scripts/page test"),

    *only_in_all(
        real("bench", "compat", "benchmark_tests", needs=""),

        real("baseline", "last-release", f"{RELEASED} baseline", "build-last-release"),
        real("upgrade", "last-release", "upgrade_last_release", "build-last-release"),
        real("released-cli", "last-release", "released_cli", "build-last-release build-programs"),

        real("containers", "containers", "tests/compat/containers/run",
             "build-last-release build-programs"),

        real("arm", "systems", "tests/compat/arm/run", "build-slow-tests"),

        real("fresh-properties", "search", "fresh_properties", "build-slow-tests"),
        real("fresh-calls", "search", 'tests/compat/etcd/run calls --seed "$(fresh_seed)"'),
        real("fresh-torture", "search", 'torture "$(fresh_seed)"'),

        measure("bench", "--last-release --quick --peers none --workloads put:1"),
        real("measure/interfaces", "measure", "unoptimised scripts/bench --interfaces --quick",
             "build-programs install-redis"),
        measure("latency", "20"),
        measure("doors", "1 grpc"),
        measure("failover", "1 --brief"),
        real("measure/partition", "measure", "unoptimised scripts/failover 1 --brief --partition"),
        measure("snapshots", "--small"),
        measure("patterns", "--small"),
        measure("overload", "--small"),
        measure("instructions"),
        # These have limits. An unoptimised server is so slow that its timers add to each entry.
        real("measure/members", "measure", "scripts/instructions members", needs=""),
        real("measure/entry-calls", "measure", "scripts/entry-calls", needs=""),
        measure("request-costs", '"$RINGFENCED" "$RINGFENCED" 1'),
        measure("large-requests", '"$RINGFENCED" --small'),
        measure("gateway-cost", '"$binaries"'),
        measure("languages", "bench 2"),
        real("measure/logins", "measure", "scripts/languages logins 25"),
    ),
]
# fmt: on
