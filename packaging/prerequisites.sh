# shellcheck shell=bash
# The part of ./dev that provides what its commands need: Debian packages, which it installs, and
# servers and Python packages for the tests, which it unpacks in build/.

cmake_min=3.25
# gcc needs make to link on several cores.
compile_packages=(gcc make libc6-dev cmake ninja-build pkg-config libuv1-dev libinih-dev libzstd-dev
    zlib1g-dev libxxhash-dev libjson-c-dev libsodium-dev libmicrohttpd-dev libbsd-dev)
# Without these packages, ./dev install has to use the system's libsodium.
libsodium_packages=(debian-archive-keyring dpkg-dev)
unit_packages=("${compile_packages[@]}" libcmocka-dev)
test_packages=("${unit_packages[@]}" python3 python3-dev python3-pip iproute2 nftables
    libsqlite3-dev mandoc)
clang_packages=(clang libclang-rt-dev)
lint_packages=("${clang_packages[@]}" python3 python3-dev python3-pip git clang-format clang-tidy
    shellcheck libzmq3-dev libsqlite3-dev libhiredis-dev)

# packages_of COMMAND: prints the packages that the command needs whatever its arguments are.
packages_of() {
    case $1 in
    build | install | demo) echo "${compile_packages[@]}" ;;
    check | sim) echo "${unit_packages[@]}" ;;
    test) echo "${test_packages[@]}" ;;
    lint) echo "${unit_packages[@]}" "${lint_packages[@]}" ;;
    rust) echo "${compile_packages[@]}" python3 python3-dev ca-certificates ;;
    reference) echo python3 python3-pip ;;
    package) echo "${compile_packages[@]}" build-essential ca-certificates file \
        python3 python3-dev python3-venv qemu-user ;;
    fuzz) echo "${unit_packages[@]}" "${clang_packages[@]}" python3 ;;
    coverage) echo "${test_packages[@]}" "${clang_packages[@]}" llvm ;;
    mutate) echo "${unit_packages[@]}" python3 git ;;
    interop | differential | compare | peers | soak) echo "${test_packages[@]}" build-essential ;;
    bench) echo "${test_packages[@]}" libzmq3-dev ;;
    profile) echo "${test_packages[@]}" linux-perf ;;
    setup | release-check)
        echo "${test_packages[@]}" "${lint_packages[@]}" build-essential strace
        ;;
    esac
}

# Succeeds if an installed program should contain its own libsodium. AEGIS came with version 1.0.19.
wants_bundled_libsodium() {
    [[ ${DEV_SYSTEM_LIBSODIUM-} != true ]] &&
        ! pkg-config --atleast-version=1.0.19 libsodium 2>/dev/null
}

# optional_packages_of COMMAND: prints the packages that the command installs only if it can.
optional_packages_of() {
    if [[ $1 == install ]] && wants_bundled_libsodium; then
        echo "${libsodium_packages[@]}"
    fi
}

# is_at_least MINIMUM VERSION: compares the major and minor numbers.
is_at_least() {
    local major=${1%.*} minor=${1#*.}
    [[ $2 =~ ^([0-9]+)\.([0-9]+) ]] || return 1
    ((BASH_REMATCH[1] > major || (BASH_REMATCH[1] == major && BASH_REMATCH[2] >= minor)))
}

# A missing CMake is no error here, because it can still be installed.
check_cmake() {
    local version
    version=$(cmake --version 2>/dev/null | sed -n '1s/.* //p') || return 0
    is_at_least "$cmake_min" "$version" ||
        fail "Weft needs CMake $cmake_min or newer, but $(command -v cmake) is version $version;" \
            "put a newer one first in PATH, for example with: pipx install cmake"
}

# is_present PACKAGE: build tools also count if they come from elsewhere, such as pip.
is_present() {
    case $1 in
    cmake | pkg-config | ninja-build) command -v "${1%-build}" >/dev/null ;;
    python3-pip) python3 -m pip --version >/dev/null 2>&1 ;;
    *) [[ $(dpkg-query -W -f ' ${db:Status-Status}' "$1" 2>/dev/null) == *" installed"* ]] ;;
    esac
}

# missing_among PACKAGE...: prints the missing packages, one on each line.
missing_among() {
    local package
    for package in "$@"; do
        is_present "$package" || echo "$package"
    done | sort -u
}

may_install() {
    [[ ${DEV_MAY_INSTALL:-} != false ]] || return 1
    ((EUID == 0)) || command -v sudo >/dev/null
}

# need PACKAGE...: installs missing Debian packages. Elsewhere, CMake reports what is missing.
need() {
    local missing
    command -v dpkg-query >/dev/null || return 0
    mapfile -t missing < <(missing_among "$@")
    ((${#missing[@]})) || return 0

    may_install ||
        fail "some packages are missing; run this as root: apt-get install ${missing[*]}"
    echo "installing ${missing[*]}"
    update_system_lists
    apt_get install --yes --no-remove --no-upgrade --no-install-recommends "${missing[@]}"
}

# prepare_for COMMAND: checks the machine before anything is installed.
prepare_for() {
    local packages optional=
    # --no-install stops for the same packages that --list-packages prints.
    [[ ${DEV_MAY_INSTALL:-} != false ]] || optional=$(optional_packages_of "$1")
    read -ra packages <<<"$(packages_of "$1") $optional"
    ((${#packages[@]})) || return 0
    check_cmake
    need "${packages[@]}"
    check_cmake
}

# list_packages COMMAND: prints the packages that the command would install.
list_packages() {
    local packages server
    read -ra packages <<<"$(packages_of "$1") $(optional_packages_of "$1")"
    if [[ $1 == test ]] && is_missing pgbouncer/usr/sbin/pgbouncer; then
        if server=$(postgresql_server); then
            mapfile -t -O "${#packages[@]}" packages \
                < <(libraries_of "$server" "${server/-/-client-}" pgbouncer)
        else
            echo "dev: run apt-get update to include the libraries of PostgreSQL" >&2
        fi
    fi
    missing_among "${packages[@]}"
}

# apt_get ARGS: runs apt-get as root. The lock lets several commands of this script run at once.
apt_get() {
    local root=()
    ((EUID == 0)) || root=(sudo)
    quietly flock --close dev "${root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get "$@"
}

# Updates apt's lists once, because they may be empty or outdated.
update_system_lists() {
    [[ -v has_system_lists ]] || apt_get update
    has_system_lists=yes
}

# Provides current lists for a download. Unless an installation has just updated the system's
# lists, it keeps its own in build/, which needs no root.
list_options=()
update_lists() {
    [[ ! -v has_system_lists && ${#list_options[@]} == 0 ]] || return 0
    mkdir -p build/apt/lists/partial
    list_options=(-o "Dir::State::Lists=$PWD/build/apt/lists" -o "Dir::Cache=$PWD/build/apt"
        -o Dir::Cache::pkgcache=packages.bin -o Acquire::Languages=none)
    quietly flock --close dev apt-get "${list_options[@]}" update
}

dependencies_of() {
    apt-cache "${list_options[@]}" depends "$@" 2>/dev/null | sed -n 's/^ *Depends: //p'
}

libraries_of() {
    dependencies_of "$@" | sed -n '/^libjs-/d; /^lib\|^tzdata$/p'
}

# Prints the package of this system's PostgreSQL server, such as postgresql-15.
postgresql_server() {
    dependencies_of postgresql | grep -x 'postgresql-[0-9]*'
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
    mapfile -t libraries < <(libraries_of "$1")
    need "${libraries[@]}"
    rm -rf "$to"
    mkdir -p "$to"
    quietly env -C "$to" apt-get "${list_options[@]}" download "$1"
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

# Builds the libsodium of the static executable as build/aegis/libsodium.so, which tests preload.
need_aegis() {
    [[ ! build/aegis/libsodium.so -nt packaging/static/libsodium ]] || return 0

    need "${libsodium_packages[@]}" make
    echo "building a libsodium that has AEGIS"
    rm -rf build/aegis
    mkdir -p build
    quietly packaging/static/libsodium build/aegis
    quietly env -C build/aegis ./configure --disable-static --disable-dependency-tracking CFLAGS=-O2
    quietly make -C build/aegis/src -j "$(nproc)"
    cp build/aegis/src/libsodium/.libs/libsodium.so build/aegis/
}

# Provides build/libsodium for an installed program, or warns that it cannot.
try_bundled_libsodium() {
    trap 'exit 130' INT # sudo and apt-get report an interrupt like any other failure.
    (need "${libsodium_packages[@]}") || true
    packaging/libsodium build/libsodium
    trap - INT
}

# Provides PostgreSQL, PgBouncer and psycopg.
need_postgresql() {
    local server
    need_from_pip psycopg
    is_missing pgbouncer/usr/sbin/pgbouncer || return 0

    update_lists
    server=$(postgresql_server) || fail "apt knows no PostgreSQL server; check its sources"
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
    asyncio | duckdb | flask | http-clients | orms | pytest | python-servers) need_from_pip "$1" ;;
    readers) need_from_pip readers --no-compile ;; # The tests import only a small part of them.
    postgresql) need_postgresql ;;
    aegis) need_aegis ;;
    weft-0.16)
        need git
        quietly env -C tests/e2e python3 -B -m support.released
        ;;
    *) need "$1" ;;
    esac
}

# need_for_bench [ARGS]: fetches the servers and Python packages of the benchmarks "keys", "group",
# "large", "peers", "streaming", "timely", "arrow", "waits", "job" and "service", if a run with ARGS
# includes them.
need_for_bench() {
    if [[ " $* " == *" keys "* ]]; then
        need_postgresql
        need_from_pip procrastinate
    fi
    if [[ " $* " == *" large "* ]]; then
        need iproute2
        need_server serf usr/bin/serf
    fi
    if [[ " $* " == *" streaming "* ]]; then
        need iproute2
        [[ ${BASELINES-} != *timely* ]] || need_cargo
        if [[ ${BASELINES-} == *flink* ]]; then
            command -v javac >/dev/null || need default-jdk-headless
            need_from_pip flink
        fi
    fi
    if [[ " $* " == *" arrow "* ]]; then
        need iproute2 openssl
        need_cargo
        need_aegis
    fi
    if [[ " $* " == *" timely "* ]]; then
        need iproute2 nftables
        need_cargo
    fi
    if [[ " $* " == *" peers "* || ! " $*" =~ \ [a-z] ]]; then
        need gnuplot-nox
        need_from_pip pyzmq
        need_from_pip asyncio
        need_aegis
    fi
    if [[ " $* " == *" group "* || ! " $*" =~ \ [a-z] ]]; then
        need openmpi-bin libopenmpi-dev
    fi
    if [[ " $* " == *" waits "* || ! " $*" =~ \ [a-z] ]]; then
        need redis-tools libhiredis-dev openmpi-bin libopenmpi-dev
    fi
    [[ " $*" =~ \ (job|service) || ! " $*" =~ \ [a-z] ]] || return 0

    need_server nats-server usr/sbin/nats-server
    need_from_pip job-packages
    need strace
    need_postgresql
}

# Debian's packages of Rust are too old, so the user has to install it.
need_cargo() {
    PATH=$PATH:$HOME/.cargo/bin
    is_at_least 1.100 "$(cargo --version 2>/dev/null | cut -d' ' -f2)" ||
        fail "the programs in Rust need Rust 1.100 or newer, which rustup installs"
}

need_cargo_tools() {
    cargo clippy --version >/dev/null 2>&1 && cargo fmt --version >/dev/null 2>&1 && return
    quietly rustup component add clippy rustfmt
}
