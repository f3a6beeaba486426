# Named steps for scripts/release and `scripts/test NAME`, which source this file after lib.sh.
#
# The step NAME is the function `step_NAME`. Bash ignores `set -e` inside it, so a step joins its
# commands with `&&`. A failed step doesn't stop the next one; `finish` lists all failures.

use_installed_tools

# Steps and tests append `failed: …` and `skipped: …` lines to this file.
outer_report=${TEST_REPORT-}
mkdir -p "$target/tmp"
TEST_REPORT=$(realpath "$(mktemp "$target/tmp/report.XXXXXX")")
export TEST_REPORT

# run_step NAME: runs the step unless it has run already, and returns its exit code. The caller sets
# `rerun` to the command that runs one step.
run_step() {
    local result=exit_code_of_${1//-/_}
    if [[ -z ${!result-} ]]; then
        local code=0
        step "$1" "step_$1" || code=$?
        printf -v "$result" %s "$code"
        ((code == 0)) || echo "failed: $rerun $1" >>"$TEST_REPORT"
    fi
    return "${!result}"
}

# run_steps NAME…: runs them all, whether they pass or not.
run_steps() {
    local name
    for name; do
        if ! declare -F "step_$name" >/dev/null; then
            say "There is no step $name. The steps are: $(compgen -A function step_ | cut -c6- | xargs)"
            rm -f "$TEST_REPORT"
            exit 2
        fi
    done
    for name; do run_step "$name" || true; done
}

# finish [--strict]: lists skips and failures, and exits. With --strict, a skip is a failure.
finish() {
    local report failures skips
    report=$(sort -ru "$TEST_REPORT")
    rm -f "$TEST_REPORT"
    failures=$(grep -c '^failed: ' <<<"$report" || true)
    skips=$(grep -c '^skipped: ' <<<"$report" || true)
    if [[ -n $report ]]; then
        say "$report"
        [[ -z $outer_report ]] || echo "$report" >>"$outer_report"
    fi
    if ((failures)) || { [[ ${1-} == --strict ]] && ((skips)); }; then
        say "==> FAILED after $SECONDS s: $failures failed, $skips skipped"
        exit 1
    fi
    say "==> passed in $SECONDS s, $skips skipped"
    exit 0
}
