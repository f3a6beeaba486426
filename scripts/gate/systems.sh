# The commands of the steps in table.py that compile for macOS and Windows. They link and run nothing.
source "$(dirname "${BASH_SOURCE[0]}")/../lib.sh"
use_installed_tools

macos=aarch64-apple-darwin
windows=x86_64-pc-windows-msvc
cross=$tools/cross

# Puts a Rust with both systems' libraries on PATH. conda-forge has none for the pinned version.
use_cross_rust() {
    if [[ ! -d $cross/rust/lib/rustlib/$windows ]]; then
        command -v micromamba >/dev/null || { say "This needs micromamba." && return 1; }
        micromamba create -qy -p "$cross/rust" -c conda-forge {rust,rust-std-{$macos,$windows}}=1.96.0 || return
    fi
    export PATH=$cross/rust/bin:$PATH CARGO_TARGET_DIR=$target/systems CARGO_INCREMENTAL=0 MALLOC_CONF=$rustc_malloc
}

# zig compiles the dependencies' C for macOS.
use_zig() {
    if [[ ! -x $cross/zig/bin/cargo-zigbuild ]]; then
        python3 -m venv "$cross/zig" &&
            "$cross/zig/bin/pip" install --quiet --disable-pip-version-check -c packaging/requirements.txt \
                ziglang cargo-zigbuild || return
    fi
    PATH=$cross/zig/bin:$PATH
}

# mimalloc's C needs Apple's own headers, so the setting replaces its build script with nothing.
for_macos() {
    cargo-zigbuild check --locked --keep-going --target $macos --config "target.$macos.mimalloc.rustc-link-lib=[]" "$@"
}

check_macos() {
    use_cross_rust && use_zig || return
    local code=0
    # `scripts/test NAME` also builds the slow tests.
    for_macos --all-targets || code=1
    RUSTFLAGS=$simulated_flags for_macos -p ringfence-simulation || code=1
    for_macos --manifest-path src/bindings/Cargo.toml --workspace || code=1
    GOOS=darwin GOARCH=arm64 go build -C src/go ./... || code=1
    return "$code"
}

# Java needs no check: its classes are the same on every system.
check_windows() {
    use_cross_rust || return
    local ring
    ring=$(cargo pkgid ring) && ring=${ring##*@} || return
    # Likewise, ring's C needs Microsoft's headers.
    cargo check --locked --target $windows --config "target.$windows.ring_core_${ring//./_}_.rustc-link-lib=[]" \
        -p ringfence-client -p ringfence-patterns -p ringfence-testing &&
        GOOS=windows GOARCH=amd64 go build -C src/go ./...
}
