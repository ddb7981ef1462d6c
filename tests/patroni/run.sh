#!/bin/bash
# Two Patroni nodes on the v2 API keep their primary while three Go etcd 3.5 members migrate, and fail over afterwards.
# Usage: run.sh GO_ETCD NEW_ETCD POSTGRES_BIN_DIR, with absolute paths; `cargo xtask patroni` supplies them.
set -euo pipefail
go_etcd=$1 new_etcd=$2 pg_bin=$3
# shellcheck source=tests/patroni/common.sh
. "$(dirname "$0")/common.sh"

members=()
client() { echo "127.0.0.1:$((base + $1))"; }
peer() { echo "http://127.0.0.1:$((base + 3 + $1))"; }

start_member() {
    "$2" --name "m$1" --data-dir "m$1" --enable-v2 \
        --listen-client-urls "http://$(client "$1")" --advertise-client-urls "http://$(client "$1")" \
        --listen-peer-urls "$(peer "$1")" --initial-advertise-peer-urls "$(peer "$1")" \
        --initial-cluster "m0=$(peer 0),m1=$(peer 1),m2=$(peer 2)" >>"m$1.log" 2>&1 &
    members[$1]=$!
}

# A leader key that expired and was taken again has another createdIndex; a demotion restarts PostgreSQL.
tenure() {
    get "$(client "$1")/v2/keys/service/db/leader?quorum=true" | jq -c '.node | {value, createdIndex}'
    get "$(rest 0)/primary" | jq -c '{timeline, postmaster_start_time}'
}

# Ends at the first failed insert.
insert_rows() {
    local id=0
    until [[ -e stop ]]; do
        id=$((id + 1))
        sql 0 "insert into t values ($id)"
        sleep 0.2
    done
    echo "$id" >acknowledged
}

for member in 0 1 2; do start_member "$member" "$go_etcd"; done
for member in 0 1 2; do await "member $member" get "$(client "$member")/health"; done
dcs="etcd: {hosts: \"$(client 0),$(client 1),$(client 2)\"}"
start_node 0 "$dcs"
await "the primary" get "$(rest 0)/primary"
start_node 1 "$dcs"
await "the replica" get "$(rest 1)/replica"
sql 0 'create table t (id int primary key)'
before=$(tenure 0)
insert_rows &
writer=$!

for member in 0 1 2; do
    kill "${members[member]}"
    wait "${members[member]}" || true
    start_member "$member" "$new_etcd"
    await "member $member" get "$(client "$member")/health"
    say "migrated member $member: $(get "$(client "$member")/version")"
    sleep 3
done
say "waiting one TTL, so that the leader key lives on renewals by the new members alone"
sleep "$ttl"
for member in 0 1 2; do
    after=$(tenure "$member")
    [[ $after == "$before" ]] || fail "the primary changed from $before to $after"
done
touch stop
wait "$writer" || fail "an insert failed during the migration"
rows=$(<acknowledged)
await "asynchronous replication of $rows rows" has_rows "$rows"

say "the primary and its timeline are unchanged; killing it"
fail_over "$rows"
