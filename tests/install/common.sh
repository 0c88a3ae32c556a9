# shellcheck shell=bash
# The functions that the installation tests share, and their temporary directory, `work`.

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
work="$folder/with a space"
mkdir "$work"

fail() {
    echo "tests/install: $*" >&2
    exit 1
}

# What a command prints matters only if it fails.
quietly() {
    "$@" >"$work/log" 2>&1 || {
        tail -n 30 "$work/log" >&2
        fail "command failed: $*"
    }
}

# expect WHAT WANTED FOUND
expect() {
    [[ $3 == "$2" ]] || fail "$1 is \"$3\", and should be \"$2\""
    echo "  $1: $3"
}

# run_first_program WEFT PYTHON...: runs three copies of the README's first program, outside the
# source tree.
run_first_program() {
    local directory
    directory=$(mktemp -d -p "$folder")
    awk '/^```/ { is_python = /python$/ && !blocks++; next } is_python' README.md \
        >"$directory/hello.py"
    quietly env -C "$directory" timeout 300 "$1" dev -S "$directory/socket" -- "${@:2}" hello.py
    expect greetings 9 "$(grep --count '^hello from node' "$work/log")"
}

# conda_python VERSION: installs that Python once, and prints the path of its interpreter. A
# version such as 3.14t is free-threaded.
conda_python() {
    local prefix=$PWD/build/python-$1 package=python=$1
    [[ $1 != *t ]] || package=python-freethreading=${1%t}
    if [[ ! -x $prefix/bin/python3 ]]; then
        command -v micromamba >/dev/null ||
            fail "this test needs micromamba, to install Python $1 from conda-forge"
        quietly micromamba create --yes --prefix "$prefix" --override-channels \
            --channel conda-forge "$package" pip
    fi
    echo "$prefix/bin/python3"
}
