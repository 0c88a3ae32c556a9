# shellcheck shell=bash
# Shared by the scripts in this folder and in tests/docker. Sets $root to the root of the source
# tree, and $compose to the Compose command. If no Docker engine answers, the script reports that it
# was skipped and exits with 0. Anything else that is missing is an error.

lacks() {
    echo "${0##*/}: $*" >&2
    exit 1
}

docker version >/dev/null 2>&1 || {
    echo "${0##*/}: skipped, no docker engine answers"
    exit 0
}
if docker compose version >/dev/null 2>&1; then
    compose=(docker compose)
elif docker-compose version >/dev/null 2>&1; then
    compose=(docker-compose)
else
    lacks "there is no docker compose"
fi
export compose

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)

# build_image LOG [TARGET]: builds the image weft, or weft-TARGET from that stage of the Dockerfile.
# If that fails, prints the end of the log and returns 1. The build uses this machine's network, so
# that it can reach an apt proxy on the loopback address.
build_image() {
    local image=weft${2:+-$2}
    "$root/docker/base"
    docker build --network host --tag "$image" --target "${2:-node}" \
        --file "$root/docker/Dockerfile" "$root" >"$1" 2>&1 || {
        tail -n 20 "$1" >&2
        return 1
    }
    docker image ls "$image" --format '  {{.Repository}}:{{.Tag}}  {{.Size}}'
}

# The key of compose.yaml and twenty.yaml and the token of the admin HTTP server, made when
# they are missing. Every user of a container may read them; on this machine their directory
# is closed to others.
make_key() {
    local secret=$root/docker/secret
    (umask 077 && mkdir -p "$secret")
    [[ -s $secret/weft.key ]] || docker run --rm weft keys gen >"$secret/weft.key"
    [[ -s $secret/admin.token ]] ||
        od -An -tx1 -N32 /dev/urandom | tr -d ' \n' >"$secret/admin.token"
    chmod 644 "$secret"/*
}
