# The environment and the longer commands of the build and test steps in table.py.
source "$(dirname "${BASH_SOURCE[0]}")/../lib.sh"
use_installed_tools

# Every run of a commit tries the same cases. Other seeds, or plain `cargo test`, try new ones.
export PROPTEST_RNG_SEED=${PROPTEST_RNG_SEED:-1} VERDICTS_SEED=${VERDICTS_SEED:-1}
# With these set, no test or script starts a build of its own.
RINGFENCED=$(absolute "$binaries/ringfenced")
RINGFENCE_CLI=$(absolute "$binaries/ringfence")
export RINGFENCED RINGFENCE_CLI
# Tests of real clusters often wait, so two more of them than processors can run at once. But all
# share one disk, and a container may show far more processors than it gets.
processors=$(nproc 2>/dev/null || getconf _NPROCESSORS_ONLN)
export RUST_TEST_THREADS=${RUST_TEST_THREADS:-$((processors < 4 ? processors + 2 : 6))}
use_several_workers
# macOS allows only 256 open files at first.
[[ $(ulimit -Sn) != 256 ]] || ulimit -Sn 4096 || true
build_go_and_java_quickly

# `rust` leaves out the tests whose names contain one of these, and `slow-rust` runs them.
slow=(faults:: operations:: patterns:: benchmarks:: conformance:: released:: http::history::
    etcd::mixed_clients:: power_cut)
# The step `applications` takes these from `slow-rust`. Their subjects lie above the client, and the
# step `patterns` simulates their promises in every run.
applications=(patterns:: cli::benchmarks::)

python() { PYTHONPATH=$python_path PYTHONDONTWRITEBYTECODE=1 python3 "$@"; }
cargo_test() { cargo test --locked --no-fail-fast "$@"; }
simulated_test() { cargo_simulated test --locked --profile simulation -p ringfence-simulation --test "*" "$@"; }

# The tests leave lock files for ports in the temporary directory, where another user's would be
# in the way. So without root they get their own, which stays only after a failure, for its logs.
with_own_tmp() {
    ((EUID != 0)) || { "$@"; return; }
    local own
    own=$(mktemp -d) && TMPDIR=$own "$@" && rm -rf "$own"
}

# The default tier builds neither the test tools nor the slow end-to-end tests. A run that builds
# those anyway sets TESTS_BUILD='', so that it needn't build a second end-to-end program.
tests_build=${TESTS_BUILD---no-default-features}
build_default_tests() {
    cargo build --locked --bins --tests $tests_build && build_programs
}
build_all_tests() { cargo build --locked --workspace --bins --tests && build_programs; }
# These tests of the product lie in the test tools' crates.
crashes=(--workspace --test={cuts,file_size,short})
build_slow_tests() {
    cargo build --locked --bins --tests && cargo_test "${crashes[@]}" --no-run && build_programs
}
crash_tests() { with_own_tmp cargo_test "${crashes[@]}"; }
# Without --tests, cargo would also build every example. Clippy checks those.
quick_tests() { cargo_test --tests $tests_build -- "${slow[@]/#/--skip=}" --skip=overloaded:: "$@"; }
# The unit tests mostly wait for timers, so they run beside the others.
default_tests() {
    local log=$target/steps/unit-tests.log code=0
    quick_tests tests:: >"$log" 2>&1 &
    quick_tests --skip=tests:: || code=1
    wait $! || code=1
    cat "$log"
    return "$code"
}
slow_tests() {
    with_own_tmp cargo_test --tests -- "${slow[@]}" "${applications[@]/#/--skip=}"
}
# On two CPUs a server has one worker, which any blocking call stalls.
one_worker() { RINGFENCE_THREADS=2 with_own_tmp cargo_test --test e2e -- "${slow[@]/#/--skip=}" "$@"; }
application_tests() { with_own_tmp cargo_test --tests -- "${applications[@]}"; }
application_sample() { with_own_tmp cargo_test --tests -- patterns::{gateway,sagas,shards,streams,view}::; }
overload_tests() { with_own_tmp cargo_test --workspace --test overload -- "$@"; }

# Runs the tests of the crates that aren't default members.
tool_tests() {
    local found line code=0
    found=$(python3 -B scripts/internal/find_tests.py --tools) || return
    while read -r line <&3; do with_own_tmp cargo_test $line || code=1; done 3<<<"$found"
    return "$code"
}

# Power cuts must lose data when a rule of the disk code is broken. `test-tools` has the unbroken ones.
broken_disk() { cargo_test --workspace --features ringfence-power/broken-rules --test cuts "$@"; }

# torture [SEED]
torture() {
    if ((EUID != 0)) || ! hash ip tc iptables-restore 2>/dev/null; then
        skip "torture's network and disk faults need root, ip, tc and iptables"
    fi
    RINGFENCE_PROFILE=dev scripts/torture --minutes 2 --seed "${1-1}"
}
naps() { RINGFENCE_PROFILE=dev scripts/torture --naps --seconds "$1"; }

# Optimising would take longer than these seeds, unless only that program is built already.
# SAMPLE_BUILD='' selects the long tier's build.
sample() {
    local build=--quick
    [[ -x $target_simulated/simulation-quick/simulation || ! -x $target_simulated/simulation/simulation ]] || build=''
    scripts/simulate ${SAMPLE_BUILD-$build} "$@"
}

pattern_seeds() {
    local pattern code=0
    for pattern in shards sagas streams views breaker rate once; do
        scripts/simulate --profile "$pattern" --seeds 2 --seconds 30 || code=1
    done
    return "$code"
}

# All tests run on the installed Node, which is the oldest that the package supports. The files that
# start Node run again on a current one.
package_tests() {
    local code=0 files
    files=$(cd src/python/tests && grep -l NODE_APPLICATION test_*.py) || return
    scripts/packages test || code=1
    TESTED_NODE=26 scripts/packages test -k "${files//$'\n'/ or }" || code=1
    return "$code"
}

# Locks, fenced transactions, the end of a former holder's work, stops and proclamations; and the
# tests in Node.
package_sample() {
    local node="test_node.py and not kit and not tracer"
    local ends="test_blocking_calls.py or test_cancellation.py or test_stopping.py"
    scripts/packages test -k "test_locks.py or test_fenced.py or test_proclaim.py or $ends or ($node)"
}

benchmark_tests() {
    python -m unittest benchmark.tests &&
        scripts/zookeeper classpath scripts/internal/benchmark/Load.java
}

upgrade_last_release() { find_last_release && scripts/upgrade --from "$RINGFENCE_LAST_RELEASE/ringfenced"; }

# Runs the release's own tests of its command line, with that command line and today's server.
released_cli() {
    unpack_last_release && find_last_release || return
    RINGFENCE_CLI=$RINGFENCE_LAST_RELEASE/ringfence with_own_tmp cargo_test --workspace --test e2e \
        --manifest-path "$last_release/Cargo.toml" --target-dir "$last_release-build" \
        -- cli::{commands,holding,once}::
}

fresh_seed() {
    local seed=${FRESH_SEED:-$((RANDOM * 32768 + RANDOM + 1))}
    say "To repeat this step, set FRESH_SEED=$seed"
    echo "$seed"
}
fresh_properties() { PROPTEST_RNG_SEED=$(fresh_seed) cargo_test --workspace --test properties; }

# The figures of such a run mean nothing. It only shows that the script still works.
unoptimised() { RINGFENCE_PROFILE=dev RINGFENCE_BINARIES=${RINGFENCED%/*} "$@"; }
