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

# need_from_pip FOLDER REQUIREMENT...: installs Python packages in build/FOLDER, for the Python that
# runs the tests.
need_from_pip() {
    local to=build/$1 python=python3
    [[ $(cat "$to/requirements" 2>/dev/null) != "${*:2}" ]] || return 0

    "$python" -m pip --version >/dev/null 2>&1 || need python3-pip
    echo "fetching ${*:2}"
    rm -rf "$to"
    quietly "$python" -m pip install --no-deps --target "$to" "${@:2}"
    echo "${*:2}" >"$to/requirements"
}

need_psycopg() {
    local requirements
    mapfile -t requirements < <(grep -v '^#' tests/psycopg.txt)
    need_from_pip psycopg "${requirements[@]}"
}

# Provides PostgreSQL, PgBouncer and psycopg.
need_postgresql() {
    local server
    need_psycopg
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
    duckdb) need_from_pip duckdb duckdb-cli==2.0.1 ;;
    flask)
        need_from_pip flask blinker==1.9.0 click==8.5.1 flask==3.1.3 gunicorn==27.0.1 \
            itsdangerous==2.2.0 jinja2==3.1.6 markupsafe==3.0.4 werkzeug==3.1.9
        ;;
    python-servers)
        need_from_pip python-servers dnspython==2.9.2 eventlet==0.41.4 gevent==26.9.0 \
            greenlet==3.5.6 packaging==26.4 pyuwsgi==2.0.31 zope.event==6.2 zope.interface==8.7
        ;;
    http-clients)
        need_from_pip http-clients anyio==4.16.0 certifi==2026.10.19.post1 \
            charset-normalizer==3.5.3 h11==0.16.0 httpcore==1.0.9 httpx==0.29.0 idna==3.22 \
            requests==2.34.2 typing-extensions==4.16.0 urllib3==2.8.1
        ;;
    orms)
        need_from_pip orms alembic==1.20.1 asgiref==3.14.0 django==5.2.20 mako==1.4.3 \
            markupsafe==3.0.4 psycopg-pool==3.3.4 sqlalchemy==2.1.10 sqlparse==0.6.1 \
            typing-extensions==4.16.0
        ;;
    readers)
        # The tests import only a small part of these packages.
        need_from_pip readers --no-compile duckdb==2.0.1 fsspec==2026.9.0 numpy==2.4.6 \
            pandas==3.1.2 polars==2.2.0 polars-runtime-32==2.2.0 pyarrow==27.0.0 \
            python-dateutil==4.0.0 tzdata==2026.6
        ;;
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
        need_from_pip procrastinate asgiref==3.14.0 attrs==26.1.0 croniter==8.0.1 packaging==26.4 \
            procrastinate==3.10.0 psycopg-pool==3.3.4 python-dateutil==4.0.0 tzdata==2026.6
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
    need_from_pip job-packages polars==2.2.0 polars-runtime-32==2.2.0 nats-py==2.17.0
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
