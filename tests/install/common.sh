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
    expect greetings 9 "$(grep --count '^hello from member' "$work/log")"
}

# run_embedded_copies CIPHER PYTHON...: runs three copies of a program that contains its node,
# outside the source tree. CIPHER is a pattern for the cipher with which they must talk.
run_embedded_copies() {
    local directory port number binds copies=()
    directory=$(mktemp -d -p "$folder")
    cp tests/install/embedded_copy.py "$directory/"
    port=$(python3 -I -c 'from socket import *
with socket(type=SOCK_DGRAM) as free: free.bind(("127.0.0.1", 0)); print(free.getsockname()[1])')
    (umask 077 && od -An -N32 -tx1 /dev/urandom | tr -d ' \n' >"$directory/key")
    printf '%s\n' '[cluster]' "seed = 127.0.0.1:$port" '[shuffle]' 'bind = 127.0.0.1:0' \
        '[security]' "key_file = $directory/key" >"$directory/weft.ini"
    binds=("$port" 0 0)
    for number in 1 2 3; do
        env -C "$directory" WEFT_NODE_ID=$number WEFT_GOSSIP_BIND="127.0.0.1:${binds[number - 1]}" \
            timeout 300 "${@:2}" embedded_copy.py >"$directory/output$number" &
        copies+=($!)
    done
    for number in "${copies[@]}"; do
        wait "$number" || fail "a program with an embedded node has failed"
    done
    expect "greetings between embedded nodes, with the cipher $1" 6 \
        "$(cat "$directory"/output? | grep --count "^hello from node . with $1$")"
}

# The cipher of the packages, which a processor without AES instructions cannot use.
fast_cipher() {
    if grep -qw aes /proc/cpuinfo; then echo aegis128l; else echo chacha20poly1305; fi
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
