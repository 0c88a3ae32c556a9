# shellcheck shell=bash
# Debian's packages as a root directory: docker/base and the tests source this, at the top
# of the sources. Mirror and proxy are those of this machine's /etc/apt. Takes root.

# repository LABEL: the first one with this label that apt uses here, if debootstrap can.
repository() {
    # shellcheck disable=SC2016 # apt-get expands it
    apt-get indextargets --format '$(REPO_URI)' \
        'Created-By: Packages' 'Origin: Debian' "Label: $1" |
        sed -n '/^https\{0,1\}:/{s|/$||;p;q}'
}

install_debootstrap() {
    command -v debootstrap >/dev/null && return
    echo "installing debootstrap"
    apt-get -qq update
    DEBIAN_FRONTEND=noninteractive apt-get -qq --yes install \
        --no-install-recommends debootstrap >/dev/null
}

# bootstrap SUITE ROOT MIRROR: the smallest system; false, and the end of the log, if it
# fails. An empty MIRROR is debootstrap's own choice.
bootstrap() {
    local suite=$1 root=$2 mirror=$3 proxy include=()
    if [[ $mirror == https:* ]]; then
        include=(--include=ca-certificates)
    fi
    proxy=$(apt-config dump --format '%v%n' Acquire::http::Proxy)
    http_proxy=${http_proxy:-$proxy} debootstrap --variant=minbase \
        "${include[@]}" "$suite" "$root" ${mirror:+"$mirror"} >"$root.log" 2>&1 || {
        tail -n 20 "$root.log" >&2
        return 1
    }
}

# copy_apt_options ROOT: its apt asks in the same way as this machine's.
copy_apt_options() {
    apt-config dump Acquire::http Acquire::https Acquire::Check-Valid-Until \
        Acquire::Check-Date >"$1/etc/apt/apt.conf.d/90this-machine"
    echo 'Acquire::Languages "none";' >"$1/etc/apt/apt.conf.d/80slim"
}

# copy_base SUITE ROOT: a new root directory with the smallest system. build/base keeps the
# system for the next one, which may be made at the same time.
copy_base() {
    local suite=$1 root=$2 base=build/base/$1
    mkdir -p build/base "${root%/*}"
    (
        flock 9
        if [[ ! -e $base/whole ]]; then
            rm -rf "$base"
            mkdir "$base"
            install_debootstrap
            echo "installing a minimal Debian $suite into $base"
            bootstrap "$suite" "$PWD/$base/root" "${DEBIAN_MIRROR:-$(repository Debian)}" ||
                exit 1
            touch "$base/whole"
        fi
    ) 9>"$base.lock" || return 1
    cp --archive "$base/root" "$root"
}

# in_root ROOT COMMAND...: with nothing of this environment but the proxy.
in_root() {
    env -i HOME=/root PATH=/usr/sbin:/usr/bin:/sbin:/bin LC_ALL=C.UTF-8 \
        DEBIAN_FRONTEND=noninteractive \
        ${http_proxy+"http_proxy=$http_proxy"} \
        ${https_proxy+"https_proxy=$https_proxy"} \
        chroot "$@"
}

# isolated COMMAND...: with mounts and processes of its own, which end with this script. At
# the end, the script's clean_up is called.
isolated() {
    trap end_isolated EXIT
    trap 'exit 130' INT
    trap 'exit 143' TERM HUP
    unshare --mount --pid --fork --kill-child --mount-proc "$@" &
    isolated_process=$!
    wait "$isolated_process"
}

# unshare ignores SIGTERM; its child, and all processes of that, die with it.
end_isolated() {
    kill -KILL "$isolated_process" 2>/dev/null || true
    wait "$isolated_process" 2>/dev/null || true
    clean_up
}

# prepare_apt ROOT: packages of this machine's mirror, installed without waiting for disks.
prepare_apt() {
    copy_apt_options "$1"
    echo force-unsafe-io >"$1/etc/dpkg/dpkg.cfg.d/fast"
    cp /etc/hosts /etc/resolv.conf "$1/etc/"
}
