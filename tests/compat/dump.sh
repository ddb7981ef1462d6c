#!/bin/bash
# dump.sh ETCDCTL ENDPOINT: prints everything that record.sh stores, as a client sees it.
set -euo pipefail
etcdctl=("$1" "--endpoints=$2" --command-timeout=30s)
ctl() { "${etcdctl[@]}" --user=root:secret "$@"; }
# The term and the IDs change with a restart or a restore.
json() { ctl -w json "$@" | sed -E 's/"(cluster_id|member_id|raft_term)":[0-9]+,?//g'; }
rejection() { { "$@" 2>&1 && return 1; true; } | tail -1; }

for revision in 0 4 5 6 7; do json get --prefix app/ --rev=$revision; done
rejection ctl get app/a --rev=3
json get --prefix bulk/ | sha256sum
json endpoint hashkv | grep -o '"hash":.*'
for lease in $(ctl lease list | tail -n +2 | sort); do
    ctl lease timetolive --keys "$lease" | sed -E 's/remaining\([0-9]+s\), //'
done
ctl auth status
ctl user list
ctl role list
ctl user get alice --detail
"${etcdctl[@]}" --user=alice:wonder get app/a
rejection "${etcdctl[@]}" --user=alice:wonder get bulk/1
