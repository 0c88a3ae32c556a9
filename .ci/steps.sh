# shellcheck shell=bash
# The functions that .ci/run and .ci/release use to run and time their steps.
#
# Some steps compute, and others mostly wait. `beside` runs a step in the background at low
# priority, and `join` waits for it and prints its output.

export DEV_WERROR=ON # The presets then treat warnings as errors.
logs=$PWD/build/ci
declare -A started # process groups, by the name of the log

# The subshell keeps the processor time of background steps out of this step's time.
step() (
    local command=$*
    printf '\n== %s\n' "$command"
    TIMEFORMAT="== ${command//%/%%}: %0R s (processor: %0U s user, %0S s system)"
    time "$@"
)

# test_without_skips [ARGS]
test_without_skips() {
    step ./dev test "$@" | tee -a "$logs/tests"
    grep -qx 'Skipped test cases: 0' build/test-summary || {
        echo "every test must run here, but some were skipped for the reasons above" >&2
        exit 1
    }
}

print_totals() {
    times >"$logs/times" # The second line has the times of all steps.
    printf '\n== all steps: %d s (processor: %s)\n' "$SECONDS" \
        "$(sed -n '2s/\(.*\) \(.*\)/\1 user, \2 system/p' "$logs/times")"
    grep 'tests passed' "$logs/tests"
}

# beside NAME COMMAND...
beside() {
    set -m # a process group of its own, which `finish` can end
    {
        renice -n 10 "$BASHPID" >/dev/null
        step "${@:2}"
    } </dev/null >"$logs/$1" 2>&1 &
    set +m
    started[$1]=$!
}

join() {
    local status=0
    wait "${started[$1]}" || status=$?
    unset "started[$1]"
    cat "$logs/$1"
    return $status
}

finish() {
    local group
    for group in "${started[@]}"; do
        kill -- "-$group" 2>/dev/null || true
        wait "$group" 2>/dev/null || true
    done
}

trap finish EXIT
trap 'exit 130' INT
trap 'exit 143' TERM
mkdir -p "$logs"
rm -f "$logs/tests"
