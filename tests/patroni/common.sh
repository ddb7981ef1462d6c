# shellcheck shell=bash
# Installs Patroni in a new working directory, and runs its nodes.
set -euo pipefail
: "${pg_bin:?the script that sources this sets it}"
requirements=$(realpath "$(dirname "$0")/requirements.txt")
ttl=20 # Patroni's minimum
# No setting of the caller's may point a program at another server.
unset "${!ETCD_@}" "${!PATRONI_@}" "${!PG@}"
export no_proxy="127.0.0.1,${no_proxy:-}"

say() { echo "patroni: [${SECONDS}s] $*" >&2; }
fail() { say "FAILED: $*"; exit 1; }

# PostgreSQL does not run as root.
unprivileged=(env)
if ((EUID == 0)); then unprivileged=(setpriv --reuid=65534 --regid=65534 --clear-groups); fi
"${unprivileged[@]}" "$pg_bin/postgres" --version || fail "an unprivileged user cannot run $pg_bin/postgres"

work=$(mktemp -d)
cd "$work"
nodes=()

crash_node() {
    kill -KILL "${nodes[$1]}" || true
    wait "${nodes[$1]}" 2>/dev/null || true
    unset "nodes[$1]"
    "${unprivileged[@]}" "$pg_bin/pg_ctl" stop -s -m immediate -D "$work/nodes/pg$1"
}

clean_up() {
    local status=$? node
    for node in "${!nodes[@]}"; do crash_node "$node" || true; done
    { jobs -p | xargs -r kill -KILL || true; wait; } 2>/dev/null
    if ((status == 0)); then rm -rf "$work"; else say "the logs are in $work"; fi
}
trap clean_up EXIT

# await WHAT COMMAND...
await() {
    local deadline=$((SECONDS + 90))
    until "${@:2}" >/dev/null 2>&1; do
        ((SECONDS < deadline)) || fail "timed out waiting for $1"
        sleep 0.3
    done
}

while :; do
    base=$((30000 + RANDOM % 270 * 10))
    in_use=$(ss -Htan "sport >= :$base and sport <= :$((base + 9))")
    [[ $in_use ]] || break
done
rest() { echo "127.0.0.1:$((base + 6 + $1))"; }
postgres() { echo "127.0.0.1:$((base + 8 + $1))"; }

get() { curl -fsS --max-time 10 "http://$1"; }
sql() { "$pg_bin/psql" -XAtq "postgresql://postgres:$password@$(postgres "$1")/postgres?connect_timeout=10" -c "$2"; }

# start_node NUMBER DCS_SETTING
start_node() {
    cat >"pg$1.yml" <<YAML
scope: db
name: pg$1
restapi: {listen: "$(rest "$1")", connect_address: "$(rest "$1")"}
$2
watchdog: {mode: "off"}
bootstrap:
  dcs: {ttl: $ttl, loop_wait: 1, retry_timeout: 9}
  initdb: [no-sync, {locale: C}, {encoding: UTF8}]
postgresql:
  listen: $(postgres "$1")
  connect_address: $(postgres "$1")
  data_dir: $work/nodes/pg$1
  bin_dir: $pg_bin
  pgpass: $work/nodes/pgpass$1
  authentication:
    superuser: {username: postgres, password: $password}
    replication: {username: replicator, password: $password}
  pg_hba: [host all all 127.0.0.1/32 md5, host replication all 127.0.0.1/32 md5]
  basebackup: {checkpoint: fast}
  parameters: {unix_socket_directories: ""}
YAML
    HOME=$work/nodes "${unprivileged[@]}" venv/bin/patroni "pg$1.yml" >"pg$1.log" 2>&1 &
    nodes[$1]=$!
}

has_rows() { [[ $(sql 1 'select count(*), max(id) from t') == "$1|$1" ]]; }

# Kills node 0, and checks that node 1 takes over with this many rows.
fail_over() {
    local rows=$1 timeline
    crash_node 0
    await "the failover" get "$(rest 1)/primary"
    await "a write to the new primary" sql 1 "insert into t values ($((rows + 1)))"
    has_rows "$((rows + 1))" || fail "the new primary lacks rows"
    timeline=$(get "$(rest 1)/primary" | jq .timeline)
    ((timeline == 2)) || fail "the new primary is on timeline $timeline, not 2"
    say "ok: failed over to timeline 2 with all $rows rows"
}

say "installing Patroni"
umask 022
# The system's interpreter: the unprivileged user may be unable to read one in the caller's home.
PATH=/usr/bin:$PATH python3 -m venv venv
venv/bin/pip install --no-deps --requirement "$requirements" >pip.log 2>&1 || fail "pip cannot install Patroni"
password=p$SRANDOM$SRANDOM
mkdir nodes
if ((EUID == 0)); then chown 65534 . nodes; fi
