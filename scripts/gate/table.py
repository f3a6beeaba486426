"""Every step of scripts/verify, scripts/test and .ci/run. step.py explains the fields.

A step stands below those that it needs or waits for. Its command can call the functions of
scripts/lib.sh, and of its tier's file: install.sh, verify.sh, or else test.sh.

The inputs of a suite name its subject, not all code that its servers run. The end-to-end tests
cover each protocol in every run, and each suite's turn covers the rest.
"""

from __future__ import annotations

from step import Lane, Step

NATIVE, SIMULATED, TOOLS, IDLE, REAL = Lane


def paths(*groups: str) -> tuple[str, ...]:
    return tuple(path for group in groups for path in group.split())


# A change of a dependency, or of the tests' environment, can break any test.
BASE = "Cargo.toml Cargo.lock rust-toolchain.toml scripts/lib.sh scripts/gate/test.sh"
RUST = "*.rs *Cargo.toml *Cargo.lock proto/"
SERVER = "proto/ src/server/ src/protocols/ src/engine/ src/common/"
PRODUCT = f"{SERVER} src/sdk/ src/tools/ cluster/"
END_TO_END = f"{PRODUCT} tests/e2e/ tests/harness/ tests/data/ tests/fuzz/corpus/ docs/"
SIMULATION = f"{SERVER} src/sdk/ simulation/ scripts/simulate"
CLIENT = "proto/ src/sdk/client/"
# Ports, clusters and installations, for the suites that are written in Python.
SUITES = "tests/compat/languages/ cluster/local/"
PACKAGES = "src/python/ src/node/ src/sdk/bindings/ scripts/packages"
PAGE = "src/protocols/http/page/ tests/compat/page/ scripts/page"
REDIS = "tests/compat/redis/ scripts/redis docs/from-redis.md"
ZOOKEEPER = "tests/compat/zookeeper/ scripts/zookeeper docs/from-zookeeper.md"
ETCD = "tests/compat/etcd/ scripts/benchmark/etcd-server/ docs/from-etcd.md"
RELEASE = "packaging/ scripts/release scripts/steps.sh"


def install(name: str, command: str) -> Step:
    return Step(name, "install", TOOLS, command, ("scripts/gate/install.sh",))


def verify(name: str, lane: Lane, command: str, inputs: str, after: str = "") -> Step:
    return Step(f"verify/{name}", "verify", lane, command, paths(inputs), after=paths(after))


def build(name: str, lane: Lane, command: str) -> Step:
    return Step(name, "build", lane, command)


def real(
    name: str,
    tier: str,
    command: str,
    inputs: str,
    needs: str = "build-programs",
    installs: str = "install",
    turn: int | None = None,
) -> Step:
    files = paths(BASE, inputs)
    return Step(name, tier, REAL, command, files, paths(needs), installs=installs, turn=turn)


def simulated(name: str, command: str, inputs: str = SIMULATION, turn: int | None = None) -> Step:
    return Step(name, "long", IDLE, command, paths(BASE, inputs), ("build-simulation",), turn=turn)


def seeds(name: str, options: str) -> Step:
    return simulated(name, f"scripts/simulate {options}")


# fmt: off
STEPS = [
    install("install", "install_common"),
    install("install-browser", "install_browser"),
    install("install-redis", "install_redis"),
    install("install-packaging", "install_packaging"),

    # The packages' check often waits for downloads, so it runs while the simulation's build can
    # use all processors. Both checks may install cargo-deny, so they share a lane.
    verify("licences", NATIVE, "licences", "deny.toml Cargo.lock scripts/cargo-deny.txt"),
    verify("packages", NATIVE, "scripts/packages check", f"{PACKAGES} tests/compat/clients/",
           after="install"),
    # One call of cargo keeps more processors busy than several, so the widest build comes first.
    build("build-all-tests", NATIVE, "build_all_tests"),
    build("build-tests", NATIVE, "build_default_tests"),
    # The manual and the conformance suite run these examples.
    build("build-programs", NATIVE,
          "build_programs --example={leader_latch,fenced_postgres,conformance_driver}"),
    build("build-broken-disk", NATIVE, "broken_disk --no-run"),
    build("build-simulation", SIMULATED, "scripts/simulate --build"),
    build("build-sample", SIMULATED, "sample --list >/dev/null"),

    verify("format", TOOLS, "cargo fmt --all --check", "*.rs rustfmt.toml"),
    verify("gate", TOOLS, "python3 -B scripts/gate/test_gate.py", "scripts/gate/ .ci/"),
    verify("lint", TOOLS, "lint", "scripts/ .ci/run tests/compat/", after="install"),
    verify("links", TOOLS, "scripts/manual links", "README.md CHANGELOG.md docs/"),
    # With --workspace, cargo builds the same dependencies as for scripts/test.
    verify("structure", NATIVE, "cargo test --locked --workspace --test lint",
           f"{RUST} tests/lint/ .gitattributes .gitignore .dockerignore"),
    verify("clippy", NATIVE, "clippy", f"{RUST} clippy.toml"),
    verify("rustdoc", NATIVE, "document", RUST),
    verify("programs", TOOLS, "same_features", "*Cargo.toml Cargo.lock"),
    verify("versus", NATIVE, "versus", "src/tools/versus/", after="install"),
    verify("page", TOOLS, "scripts/page check", f"{PAGE} scripts/orders/page/"),
    verify("release", TOOLS, "scripts/release check", f"{RELEASE} .github/ CHANGELOG.md"),

    Step("sample", "default", IDLE, "sample --seeds 4 --from 1", paths(BASE, SIMULATION),
         needs=("build-sample",)),
    # This has the scenarios and the kept schedules.
    simulated("simulation", "simulated_test --no-fail-fast"),
    seeds("seeds", "--seeds 80 --from 5"),
    simulated("patterns", "pattern_seeds"),
    seeds("moments", "--profile moments --seeds 6"),
    seeds("zookeeper-seeds", "--profile zookeeper --seeds 6"),
    seeds("redis-seeds", "--profile redis --seeds 6"),
    seeds("sets", "--profile sets --seeds 6"),
    simulated("determinism", "scripts/simulate --check-determinism 8", turn=2),
    # The planted mistakes test the checkers.
    simulated("bug-bank", "scripts/simulate --bug-bank quick",
              "simulation/ src/common/probes/ scripts/simulate", turn=3),
    # At their low priority, these fill the time in which the real clusters wait.
    verify("clippy-simulated", IDLE, "linted_simulation check --all-targets", SIMULATION),
    verify("rustdoc-simulated", IDLE,
           "linted_simulation doc --no-deps --document-private-items", SIMULATION),

    real("rust", "default", "with_own_tmp default_tests", END_TO_END, needs="build-tests"),
    # This has the faults, and the data of released versions.
    real("slow-rust", "long", "slow_tests", END_TO_END, needs="build-all-tests"),
    # This has the power cuts, and the unit tests of the checkers.
    real("test-tools", "long", "tool_tests",
         f"{SERVER} simulation/ tests/harness/ tests/power/ tests/torture/ tests/data/",
         needs="build-all-tests"),
    real("applications", "long", "application_tests",
         f"{CLIENT} src/sdk/patterns/ src/tools/ src/common/jwt/ tests/harness/ "
         "tests/e2e/patterns/ tests/e2e/cli/benchmarks.rs tests/e2e/common.rs",
         needs="build-all-tests", turn=2),
    real("overload", "long", "overload_tests",
         f"{SERVER} tests/harness/ tests/e2e/faults/overloaded.rs",
         needs="build-all-tests", turn=0),
    real("broken-disk", "long", "broken_disk", "src/engine/raft/ tests/power/",
         needs="build-broken-disk", turn=1),
    real("torture", "long", "torture",
         f"{CLIENT} src/engine/ src/server/ src/common/ simulation/ tests/torture/ "
         "tests/torture-shim/ scripts/torture", turn=4),
    real("languages", "compat", "scripts/languages",
         f"{SUITES} proto/ src/protocols/grpc/ src/protocols/etcd/ src/protocols/http/ "
         "src/common/etcd-proto/ docs/languages.md docs/examples/ scripts/languages", turn=0),
    real("redis", "compat", "scripts/redis", f"{SUITES} {REDIS} src/protocols/redis/",
         installs="install-redis", turn=1),
    real("etcd", "compat", "tests/compat/etcd/run",
         f"{SUITES} {ETCD} src/protocols/etcd/ src/engine/service/ src/common/listen/", turn=1),
    real("packages", "compat", "scripts/packages test",
         f"{SUITES} {PACKAGES} {CLIENT} docs/python.md docs/node.md docs/testing-your-code.md "
         "docs/fenced-databases.md", turn=3),
    real("clients", "compat", "scripts/languages clients suite control fence election storm",
         f"{SUITES} {PACKAGES} {CLIENT} {SERVER} src/go/ src/java/ tests/compat/clients/ "
         "docs/proxies.md docs/examples/python-grpc/ scripts/languages"),
    real("libraries", "compat", "scripts/languages clients go java lint unit manual settings",
         f"{SUITES} proto/ src/go/ src/java/ src/common/tls/ tests/compat/clients/ docs/go.md "
         "docs/java.md scripts/languages scripts/release", turn=0),
    real("doctests", "compat", "with_own_tmp cargo_test --workspace --doc",
         "src/sdk/ src/tools/gateway/ src/common/async-impl/ cluster/*.rs tests/harness/lib.rs "
         "README.md docs/patterns/", needs="", turn=4),
    # Its clusters use the processor that the next steps leave. At its low priority, the loads and
    # the compilers of the steps above would starve them.
    Step("release", "compat", IDLE, "scripts/release test",
         paths(BASE, RELEASE, "tests/compat/packaging/ src/server/ringfenced/ src/tools/cli/args/ "
               "cluster/ src/java/pom.xml docs/kubernetes.md LICENSE"),
         needs=("build-programs",), installs="install-packaging", turn=4,
         after=paths("rust slow-rust test-tools applications overload broken-disk torture "
                     "languages redis packages clients libraries doctests")),
    real("demo", "compat", 'python scripts/demo.py "$binaries"',
         f"{PRODUCT} {SUITES} scripts/demo scripts/demo.py"),
    real("orders", "compat", 'python scripts/orders/main.py "$binaries" --unattended',
         f"{SUITES} scripts/orders/ src/sdk/patterns/ src/tools/cli/ src/tools/gateway/", turn=2),
    real("openapi", "compat", "scripts/openapi",
         "src/protocols/http/ proto/ tests/compat/openapi/ scripts/openapi", turn=1),
    real("manual", "compat", "scripts/manual",
         f"{SUITES} tests/compat/manual/ scripts/manual scripts/cluster scripts/certs cluster/ "
         "src/tools/cli/ src/server/ src/sdk/client/examples/ README.md docs/local-cluster.md "
         "docs/tutorial.md docs/run-it-next-week.md", turn=0),
    real("zookeeper", "compat", "scripts/zookeeper",
         f"{SUITES} {ZOOKEEPER} src/protocols/zookeeper/ src/common/zookeeper-wire/", turn=2),
    real("page", "compat", "scripts/page test", f"{PAGE} src/protocols/http/",
         installs="install-browser", turn=3),
    real("bench", "compat", "python -m unittest benchmark.tests", f"{SUITES} scripts/benchmark/",
         needs="", turn=1),
]
# fmt: on
