# shellcheck shell=bash disable=SC2154
# The option --coverage of scripts/simulate, which sources this file after lib.sh.

# measure_coverage [SEEDS [FIRST]]
measure_coverage() {
    local seeds=${1:-1000} first=${2:-1} out=$target/coverage llvm code=0
    [[ $# -le 2 && "$seeds $first" =~ ^[1-9][0-9]*\ [1-9][0-9]*$ ]] ||
        { say "--coverage takes the number of seeds and the first seed, as in: --coverage 1000 1" && return 2; }
    llvm=$(llvm_tools)
    RUSTC_WORKSPACE_WRAPPER=$PWD/scripts/internal/coverage/rustc \
        cargo_simulated build --locked --profile simulation -p ringfence-simulation --bin simulation
    rm -rf "$out" && mkdir -p "$out"
    cp "$target_simulated/simulation/simulation" "$out"
    say "Running $seeds seeds. Their reports go to $out/seeds.txt."
    # Threads would contend for the counters, so each batch of seeds gets its own process.
    local batch=25 end=$((first + seeds))
    for (( ; first < end; first += batch)); do
        echo "--from $first --seeds $((end - first < batch ? end - first : batch))"
    done | LLVM_PROFILE_FILE=$out/%4m.profraw \
        xargs -L1 -P "$(getconf _NPROCESSORS_ONLN)" "$out/simulation" --jobs 1 >"$out/seeds.txt" 2>&1 || code=1
    "$llvm/llvm-profdata" merge --sparse "$out"/*.profraw -o "$out/profile"
    "$llvm/llvm-cov" export --format=lcov --skip-functions --instr-profile="$out/profile" "$out/simulation" |
        python3 -B scripts/internal/coverage/report.py "$out/unreached.txt"
    ((code == 0)) || say "Some seeds failed; see $out/seeds.txt."
    return "$code"
}
