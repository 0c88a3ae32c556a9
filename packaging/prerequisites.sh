# shellcheck shell=bash
# The part of ./dev that provides what its commands need: Debian packages, which it installs, and
# servers and Python packages for the tests, which it unpacks in build/.

compile_packages=(build-essential cmake ninja-build pkg-config libuv1-dev libinih-dev libzstd-dev
    zlib1g-dev libxxhash-dev libjson-c-dev libsodium-dev libmicrohttpd-dev libcmocka-dev)
build_packages=("${compile_packages[@]}" python3 iproute2 nftables)
lint_packages=(git clang clang-format clang-tidy libclang-rt-dev shellcheck
    libzmq3-dev libsqlite3-dev)

# need PACKAGE...: installs missing Debian packages. On other systems, CMake reports what is missing.
need() {
    command -v dpkg-query >/dev/null || return 0

    local installed package missing=()
    installed=$(dpkg-query -W -f '${db:Status-Status} ${Package}\n' "$@" \
        2>/dev/null || true)
    for package in "$@"; do
        grep -qx "installed $package" <<<"$installed" || missing+=("$package")
    done
    if ((${#missing[@]})); then
        install_packages "${missing[@]}"
    fi
}

# apt_get ARGS: runs apt-get as root. The lock lets several commands of this script run at once.
apt_get() {
    local root=()
    if ((EUID != 0)); then
        command -v sudo >/dev/null || fail "sudo is not installed; run this as root: apt-get $*"
        root=(sudo)
    fi
    quietly flock --close dev "${root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get "$@"
}

# Updates apt's lists once, because they may be empty or outdated. A user who cannot become root
# has to manage with the existing lists.
update_lists() {
    ((EUID == 0)) || command -v sudo >/dev/null || return 0
    [[ -v has_updated_lists ]] || apt_get update
    has_updated_lists=yes
}

install_packages() {
    echo "installing $*"
    update_lists
    apt_get install --yes --no-remove --no-install-recommends "$@"
}

# is_missing PATTERN: succeeds if no file in build/ matches, and apt could provide one.
is_missing() {
    ! compgen -G "build/$1" >/dev/null && command -v apt-get >/dev/null
}

# need_server PACKAGE PROGRAM: unpacks a server that the tests start themselves, and installs its
# libraries. Installing its own package would also start it as a service.
need_server() {
    local to=build/$1 libraries
    is_missing "*/$2" || return 0

    echo "fetching $1"
    update_lists
    mapfile -t libraries < <(apt-cache depends "$1" |
        sed -n '/libjs-/d; s/^ *Depends: \(lib.*\|tzdata\)$/\1/p')
    need "${libraries[@]}"
    rm -rf "$to"
    mkdir -p "$to"
    quietly env -C "$to" apt-get download "$1"
    quietly dpkg-deb --extract "$to/$1"_*.deb "$to"
}

# need_from_pip NAME [OPTION...]: installs tests/requirements/NAME.txt in build/NAME, for the Python
# that runs the tests. The file must list the dependencies too.
need_from_pip() {
    local to=build/$1 requirements=tests/requirements/$1.txt
    ! cmp --silent "$requirements" "$to/requirements" || return 0

    need python3-pip
    echo "fetching the Python packages in $requirements"
    rm -rf "$to"
    quietly python3 -m pip install --no-deps --target "$to" --requirement "$requirements" "${@:2}"
    cp "$requirements" "$to/requirements"
}

# Provides PostgreSQL, PgBouncer and psycopg.
need_postgresql() {
    local server
    need_from_pip psycopg
    is_missing pgbouncer/usr/sbin/pgbouncer || return 0

    update_lists
    server=$(apt-cache depends postgresql | sed -n 's/^ *Depends: \(postgresql-[0-9]*\)$/\1/p')
    need_server "$server" "usr/lib/postgresql/${server#*-}/bin/postgres"
    need_server "${server/-/-client-}" "usr/lib/postgresql/${server#*-}/bin/psql"
    need_server pgbouncer usr/sbin/pgbouncer
}

# need_tool NAME: provides a tool that a test needs (tests/e2e/support/machine.py).
need_tool() {
    case $1 in
    prometheus)
        need_server prometheus usr/bin/prometheus
        need_server promtool usr/bin/promtool # Since Debian 13, it has a package of its own.
        ;;
    nginx) need_server nginx usr/sbin/nginx ;;
    logrotate) need_server logrotate usr/sbin/logrotate ;;
    duckdb | flask | http-clients | orms | python-servers) need_from_pip "$1" ;;
    readers) need_from_pip readers --no-compile ;; # The tests import only a small part of them.
    postgresql) need_postgresql ;;
    weft-*)
        need git
        quietly env -C tests/e2e python3 -B -m support.released "${1#weft-}"
        ;;
    *) need "$1" ;;
    esac
}

# need_for_bench [ARGS]: fetches the servers and Python packages of the benchmarks "keys", "group",
# "large", "listen", "job" and "service", if a run with ARGS includes them.
need_for_bench() {
    if [[ " $* " == *" keys "* ]]; then
        need_postgresql
        need_from_pip procrastinate
    fi
    if [[ " $* " == *" large "* ]]; then
        need iproute2
        need_server serf usr/bin/serf
    fi
    if [[ " $* " == *" group "* || ! " $*" =~ \ [a-z] ]]; then
        need openmpi-bin libopenmpi-dev
    fi
    if [[ " $* " == *" listen "* || ! " $*" =~ \ [a-z] ]]; then
        need_tool flask
    fi
    [[ " $*" =~ \ (job|service) || ! " $*" =~ \ [a-z] ]] || return 0

    need_server nats-server usr/sbin/nats-server
    need_from_pip job-packages
    need strace
    need_postgresql
}

# Debian 12's rustc is older than the crates; its cargo-web is new enough.
need_cargo() {
    PATH=$PATH:$HOME/.cargo/bin
    cargo_is_new || need cargo-web
    cargo_is_new || fail "the interop peers need cargo 1.86 or newer" \
        "(rustup, or Debian's package cargo-web)"
}

cargo_is_new() {
    local version
    version=$(cargo --version 2>/dev/null | cut -d' ' -f2)
    printf '%s\n' 1.86 "${version:-0}" | sort -V -C
}
