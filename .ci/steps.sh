# shellcheck shell=bash
# The functions that .ci/run and .ci/release use to run and time their steps.
#
# Some steps compute, and others mostly wait. `beside` runs a step in the background at low
# priority, and `join` waits for it and prints its output.

logs=$PWD/build/ci
declare -A started # process groups, by the name of the log

step() {
    local start=$SECONDS status=0
    printf '\n== %s\n' "$*"
    "$@" || status=$?
    printf '== %s: %d s\n' "$*" $((SECONDS - start))
    return $status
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
