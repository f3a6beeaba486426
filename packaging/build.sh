# Builds the programs for scripts/release, which sources this file and sets `work` and `machine`.

# Rust's standard library needs no newer one.
glibc_min=2.17

# python_tools PACKAGE…: installs them in their pinned versions, and puts them first on PATH.
python_tools() {
    [[ -x $work/venv/bin/pip ]] || python3 -m venv "$work/venv" || return
    "$work/venv/bin/pip" install --quiet --disable-pip-version-check --no-compile \
        -c packaging/requirements.txt "$@" || return
    PATH=$work/venv/bin:$PATH
}

# build_portable DIRECTORY ARGUMENT OF CARGO…: zig links against the symbols of the oldest glibc,
# and is the C compiler for either architecture. Sets `built` to the directory of the programs.
build_portable() {
    local triple=$machine-unknown-linux-gnu
    built=$1/$triple/release
    python_tools cargo-zigbuild ziglang || return
    [[ -d $(rustc --print target-libdir --target "$triple") ]] || rustup target add "$triple" || return
    CARGO_TARGET_DIR=$1 cargo-zigbuild zigbuild --locked --release --target "$triple.$glibc_min" "${@:2}"
}

# build_plain PROGRAM…
build_plain() {
    build_portable "$work/cargo" -p ringfenced -p ringfence -p ringfence-cluster "${@/#/--bin=}" &&
        (cd "$built" && install -Dt "$programs" "$@")
}

# train DIRECTORY: loads the counting server. The compiler optimises code that never ran for size,
# so etcd's and ZooKeeper's clients take part, as in a comparison of the server with itself.
train() {
    local -x RINGFENCE_BINARIES=$1/programs RINGFENCE_LAST_RELEASE=$1/programs
    local options=(--quick --json "$1/results.json" --page "$1/page.html")
    scripts/bench --peers none "${options[@]}" || return
    if command -v protoc >/dev/null; then
        scripts/bench --last-release "${options[@]}"
    else
        say "protoc is missing, so the profile leaves out etcd's and ZooKeeper's protocols."
    fi
}

# Builds the server twice. The first one counts which code runs during a short benchmark, and the
# compiler optimises the second one for those counts.
build_profile_guided() {
    local triple=$machine-unknown-linux-gnu training=$work/training
    local counts=$training/server.profdata counting=$training/counting/$triple/release/ringfenced
    local llvm
    llvm=$(llvm_tools) || return

    build_plain ringfence ringfence-cluster || return
    # With a target named, the flags don't apply to build scripts.
    RUSTFLAGS=-Cprofile-generate=$training/raw CARGO_TARGET_DIR=$training/counting \
        cargo build --locked --release --target "$triple" -p ringfenced || return
    if [[ ! $counts -nt $counting ]]; then
        rm -rf "$training/raw" "$training/programs" &&
            install -Dt "$training/programs" "$programs"/ringfence{,-cluster} "$counting" &&
            train "$training" &&
            "$llvm/llvm-profdata" merge -o "$counts.new" "$training"/raw/*.profraw &&
            mv "$counts.new" "$counts" || return
    fi
    RUSTFLAGS=-Cprofile-use=$counts build_portable "$training/final" -p ringfenced &&
        install -t "$programs" "$built/ringfenced"
}
