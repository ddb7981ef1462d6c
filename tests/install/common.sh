# shellcheck shell=bash
# Sourced by each install test. Runs it again in its own network, mount and PID namespaces, in a temporary directory:
# default ports are free there, and nothing outlives the test.
set -euo pipefail
if [ -z "${WORK:-}" ]; then
    WORK=$(mktemp -d)
    export WORK
    trap 'rm -rf "$WORK"' EXIT
    script=$(realpath "$0") artifact=$(realpath "$1")
    cd "$WORK"
    # Downloads need the machine's network.
    if declare -F prepare >/dev/null; then prepare "$artifact"; fi
    unshare --net --mount --pid --fork --kill-child --mount-proc "$script" "$artifact"
    echo "passed: $(basename "$script")"
    exit
fi
ip link set lo up
set -E
trap 'echo "failed: $BASH_SOURCE:$LINENO: $BASH_COMMAND" >&2; [ ! -e etcd.log ] || tail -5 etcd.log >&2' ERR

# start COMMAND...: starts a member and waits until it serves.
start() {
    : >etcd.log
    "$@" >>etcd.log 2>&1 &
    member=$!
    for _ in $(seq 600); do
        if grep -q 'ready to serve client requests' etcd.log; then return; fi
        kill -0 "$member"
        sleep 0.1
    done
    false
}

stop() {
    kill "$member"
    wait "$member" || [ $? = 143 ]
}

# put_and_get ETCDCTL...
put_and_get() {
    local value=$RANDOM
    [ "$("$@" put greeting "$value")" = OK ]
    [ "$("$@" get greeting --print-value-only)" = "$value" ]
}
