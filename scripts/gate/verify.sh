# The environment and the longer commands of the verify steps in table.py.
source "$(dirname "${BASH_SOURCE[0]}")/../lib.sh"
use_installed_tools
build_go_and_java_quickly

# Each crate's introduction links to private modules, so rustdoc documents those too.
export RUSTDOCFLAGS="-D warnings -A rustdoc::private_intra_doc_links"

# Checks with clippy as the compiler, as `cargo clippy` does. Rustdoc can then reuse its work.
linted() { RUSTC_WORKSPACE_WRAPPER=clippy-driver CLIPPY_ARGS=-Dwarnings "$@" --locked; }
# This also checks the server, the client and the core, on which the simulation is built.
linted_simulation() { linted cargo_simulated "$@" --profile simulation -p ringfence-simulation; }

# features EDGES: lists the workspace's direct dependencies, with their features. tokio's
# `test-util` only lets tests pause the clock, and only tests link the harness.
features() {
    cargo tree --locked --workspace --depth 1 --no-dedupe --edges "$1" --prefix none --format '{p} {f}' |
        sed 's/,test-util//; /^ringfence-harness /d' | sort -u
}

# The second call checks that the default tier's end-to-end tests compile without the slow ones.
clippy() {
    linted cargo check --workspace --all-targets && linted cargo check --test e2e --no-default-features
}

# Naming an example enables the tests' features, so that no crate is checked again.
document() {
    linted cargo doc --workspace --exclude ringfence-simulation --no-deps --document-private-items \
        --lib --bin={ringfence,ringfenced,torture,power-cuts} --example leader_latch
}

# The other steps build with the tests' features, which could hide one that the programs lack.
same_features() {
    local programs tests differing
    programs=$(features normal) && tests=$(features normal,dev) || return
    differing=$(comm -23 <(echo "$programs") <(echo "$tests"))
    [[ -z $differing ]] || { say "Tests enable more features of these crates: $differing" && return 1; }
}

versus() {
    command -v protoc >/dev/null || { skip "src/tools/versus needs protoc" && return; }
    local manifest=(--manifest-path src/tools/versus/Cargo.toml)
    cargo fmt "${manifest[@]}" --check && linted cargo check "${manifest[@]}" --target-dir "$target"
}

licences() { find_deny && "$deny" --locked check --hide-inclusion-graph licenses bans sources; }

# lint [LANGUAGE…]
lint() { with_suites python3 -B scripts/gate/lint.py "$@"; }
