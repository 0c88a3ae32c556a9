# shellcheck shell=bash
# Runs apt with package lists of its own, so that it can fetch from any suite of Debian without
# changing the system. It uses the system's mirror and proxy. Source docker/debian.sh first.

# print_apt_source TYPE SUITE: prints a line for sources.list.
print_apt_source() {
    local label=Debian mirror
    [[ $2 != *-security ]] || label=Debian-Security
    mirror=$(repository $label)
    echo "$1 [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg]" \
        "${mirror:-http://deb.debian.org/${label,,}} $2 main"
}

# create_private_apt DIRECTORY [DEFAULT_SUITE]: reads a sources.list, and fetches its package lists.
create_private_apt() {
    mkdir -p "$1"/{lists,archives}/partial
    cat >"$1/sources.list"
    cat >"$1/apt.conf" <<END
Dir::State "$1";
Dir::State::status "/dev/null";
Dir::Cache "$1";
Dir::Cache::pkgcache "pkgcache.bin";
Dir::Etc::SourceList "$1/sources.list";
Dir::Etc::SourceParts "/dev/null";
Dir::Etc::Preferences "/dev/null";
Dir::Etc::PreferencesParts "/dev/null";
APT::Architectures { "amd64"; "arm64"; };
APT::Default-Release "${2:+/^$2/}";
APT::Sandbox::User "root";
Acquire::Languages "none";
END
    private_apt "$1" update --error-on=any
}

# private_apt DIRECTORY ARGS: runs apt-get, and shows its output only if it fails. With -c, our
# settings override those of container images, which make each call parse all lists again.
private_apt() {
    APT_CONFIG=$1/apt.conf apt-get -qq -c "$1/apt.conf" "${@:2}" >"$1/log" 2>&1 || {
        cat "$1/log" >&2
        return 1
    }
}

# unpack_packages DIRECTORY ROOT PACKAGE...: extracts packages without their dependencies.
unpack_packages() {
    local file
    mkdir -p "$2"
    (cd "$2" && private_apt "$1" download "${@:3}")
    for file in "$2"/*.deb; do
        dpkg-deb --extract "$file" "$2"
        rm "$file"
    done
}
