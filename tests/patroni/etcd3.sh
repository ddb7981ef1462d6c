#!/bin/bash
# Two Patroni nodes on the v3 API fail over, with auth on a cluster from `etcdutl init` that has a Go member.
# Usage: etcd3.sh GO_ETCD NEW_BIN_DIR POSTGRES_BIN_DIR, with absolute paths; `cargo xtask patroni` supplies them.
set -euo pipefail
go_etcd=$1 bin=$2 pg_bin=$3
unset "${!ETCDCTL_@}"
# shellcheck source=tests/patroni/common.sh
. "$(dirname "$0")/common.sh"

client() { echo "127.0.0.1:$((base + 2 * $1))"; }
etcdctl() { "$bin/etcdctl" "$@" >/dev/null; }
cert() {
    "$bin/etcdutl" cert "$@" --dir pki >/dev/null
    if ((EUID == 0)); then chown -R 65534 pki; fi
}
# dcs USER_DIRECTORY HOSTS [SETTING]
dcs() {
    local files=$work/pki/users/$1
    echo "etcd3: {hosts: \"$2\", protocol: https, username: patroni, password: $password," \
        "cacert: $files/client-ca.crt, cert: $files/client.crt, key: $files/client.key, ${3:-}}"
}

"$bin/etcdutl" init --member "m0=$(client 0),m1=$(client 1),m2=$(client 2)" --output pki --config-dir pki --data-dir data >/dev/null
programs=("$bin/etcd" "$bin/etcd" "$go_etcd")
members=()
for member in 0 1 2; do
    "${programs[member]}" --config-file "pki/m$member/etcd.yaml" >"m$member.log" 2>&1 &
    members[member]=$!
done
# shellcheck source=/dev/null
. pki/admin/etcdctl.env
await "the members" etcdctl endpoint health
etcdctl user add root --no-password
etcdctl user add "patroni:$password"
etcdctl role add patroni
etcdctl role grant-permission patroni readwrite /service/ --prefix
etcdctl user grant-role patroni patroni
etcdctl auth enable

cert issue --user patroni
start_node 0 "$(dcs patroni "$(client 0)")"
await "the remedy in Patroni's log" grep -F -- --no-cn pg0.log
kill -KILL "${nodes[0]}" 2>/dev/null || true
wait "${nodes[0]}" 2>/dev/null || true
say "a certificate with a CN is rejected, and Patroni logs the remedy"

cert issue --user patroni --no-cn
# With use_proxies, a node keeps to its hosts: the primary to oxetcd, the replica to the Go member.
start_node 0 "$(dcs patroni.no-cn "$(client 0),$(client 1)" 'use_proxies: true')"
await "the primary" get "$(rest 0)/primary"
start_node 1 "$(dcs patroni.no-cn "$(client 2)" 'use_proxies: true')"
await "the replica" get "$(rest 1)/replica"
sql 0 'create table t (id int primary key); insert into t values (1)'

say "renewing all certificates and killing a member; then waiting one TTL"
started=$(get "$(rest 0)/primary" | jq -r .postmaster_start_time)
cert renew
kill -KILL "${members[0]}"
wait "${members[0]}" 2>/dev/null || true
sleep "$ttl"
[[ $(get "$(rest 0)/primary" | jq -r .postmaster_start_time) == "$started" ]] || fail "the primary was demoted"
await "replication" has_rows 1
fail_over 1

# This node discovers the members, as Patroni does by default.
start_node 0 "$(dcs patroni.no-cn "$(client 1)")"
await "the old primary to follow" get "$(rest 0)/replica"
say "ok: the old primary is back as a replica, with its renewed certificate"
