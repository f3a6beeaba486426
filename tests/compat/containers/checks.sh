# The checks that the trials of both engines share. An engine's helpers define `witness_log`,
# `stop_witness`, `describe` and `clean_up`.
# shellcheck shell=bash
set -eEo pipefail
exec 3>&1
trap 'echo "failed: $BASH_COMMAND" >&3' ERR
trap finish EXIT
trap 'exit 143' TERM

finish() {
    local code=$?
    set +e
    trap - ERR
    ((code == 0)) || describe
    clean_up >/dev/null 2>&1
    exit "$code"
}

fail() {
    echo "failed: $*" >&3
    exit 1
}

step() { echo "== $(date +%T) $*"; }

# same WHAT FOUND WANTED
same() { [[ $2 == "$3" ]] || fail "$1: found '$2', wanted '$3'"; }

# prints PATTERN COMMAND…
prints() { [[ $("${@:2}" 2>&1 || true) =~ $1 ]]; }

# refuses PATTERN COMMAND…: the command must fail with such a message, which stays in `refusal`.
refuses() {
    if refusal=$("${@:2}" 2>&1); then fail "this succeeded: ${*:2}"; fi
    echo "$refusal"
    [[ $refusal =~ $1 ]] || fail "the refusal lacks: $1"
}

eventually() {
    local deadline=$((SECONDS + 600))
    until "$@"; do
        ((SECONDS < deadline)) || fail "waited in vain for: $*"
        sleep 3
    done
}

ttl=20s
# A trial with an outage calls this before it starts the witness. A restore waits for as long, and
# would ask the operator above five minutes.
# shellcheck disable=SC2034
use_long_ttl() { ttl=5m; }

failures() { witness_log | grep -c ^failed || true; }

# Writes may fail only between these two, which enclose a step whose outage the manual announces.
excused=0
outage_begins() { same "the failed writes" "$(failures)" "$excused"; }
outage_ends() {
    await_write
    excused=$(failures)
}

acknowledged() { witness_log | sed -n 's/^acknowledged //p'; }

has_written_over() {
    local log
    log=$(witness_log 2>&1) || return
    [[ $log != *"the lock ended"* ]] || fail "the witness lost its lock"
    (($(grep -c ^acknowledged <<<"$log" || true) > $1))
}

await_write() { eventually has_written_over "$(acknowledged | wc -l)"; }

# A trial that restores calls this before its backup.
remember_writes() { acknowledged >must-survive; }

check_witness() {
    await_write
    stop_witness
    eventually prints "the witness has ended" witness_log
    witness_log >witness.log
    grep -qx "the lock ended with exit code 0" witness.log || fail "the witness lost its lock"
    same "the failed writes" "$(failures)" "$excused"
    [[ -e must-survive ]] || remember_writes
    if grep -vxFf witness.log must-survive; then fail "these acknowledged writes are lost"; fi
    echo "the lock held; $(grep -c ^acknowledged witness.log) writes succeeded," \
        "and $(grep -c ^failed witness.log || true) failed"
}

describe_witness() { witness_log | grep -vE '^(acknowledged |app/written/)' | tail -n 20; }
