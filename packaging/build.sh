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

# Builds the server twice. The first one counts which code runs during a short benchmark, and the
# compiler optimises the second one for those counts.
build_profile_guided() {
    local triple=$machine-unknown-linux-gnu training=$work/training
    local counts=$training/server.profdata counting=$training/counting/$triple/release/ringfenced
    local profdata
    profdata=$(rustc --print sysroot)/lib/rustlib/$triple/bin/llvm-profdata
    [[ -x $profdata ]] || rustup component add llvm-tools || return

    build_plain ringfence ringfence-cluster || return
    # With a target named, the flags don't apply to build scripts.
    RUSTFLAGS=-Cprofile-generate=$training/raw CARGO_TARGET_DIR=$training/counting \
        cargo build --locked --release --target "$triple" -p ringfenced || return
    if [[ ! $counts -nt $counting ]]; then
        rm -rf "$training/raw" "$training/programs" &&
            install -Dt "$training/programs" "$programs"/ringfence{,-cluster} "$counting" &&
            RINGFENCE_BINARIES=$training/programs scripts/bench --peers none --quick \
                --json "$training/results.json" --page "$training/page.html" &&
            "$profdata" merge -o "$counts.new" "$training"/raw/*.profraw &&
            mv "$counts.new" "$counts" || return
    fi
    RUSTFLAGS=-Cprofile-use=$counts build_portable "$training/final" -p ringfenced &&
        install -t "$programs" "$built/ringfenced"
}
