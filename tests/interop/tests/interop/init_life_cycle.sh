#!/bin/bash
# The life of an `etcdutl init` cluster, in a network namespace. Each change is a command or key that a tool has printed. See init.rs.
# shellcheck disable=SC2016 # The messages have backquotes.
set -euxo pipefail
PATH=$(dirname "$1"):$PATH
declare -A pid
ip link set lo up

retry() { until "$@"; do sleep 0.1; done; }
# fails OUTPUT COMMAND...
fails() { if "${@:2}" >"$1" 2>&1; then return 1; fi; }
# printed OUTPUT PATTERN: the first command in OUTPUT that matches.
printed() { grep -m 1 -E "^ +.*$2" "$1" || { cat "$1" >&2; echo false; }; }
follow() { eval "$(printed "$@")"; }
start() {
    { eval "$(cat init.out issue.out | printed /dev/stdin "etcd --config-file .*/$1/")"; } 2>>"$1.log"
    pid[$1]=$!
}
stop() { for name; do kill -KILL "${pid[$name]}"; wait "${pid[$name]}" || true; done; }
lose() { for name; do stop "$name"; rm -r "data/$name.etcd"; done; }
# replace NAME COMMAND
replace() {
    # The output of an earlier replacement must be gone before the wait begins.
    : >"replace-$1.out"
    eval "$2" >"replace-$1.out" 2>&1 &
    local replacing=$!
    retry grep -q '^initial-cluster-state: ' "replace-$1.out"
    if [ "${3-}" = with-variables-first ]; then
        (set -a; eval "$(grep ^ETCD_ "replace-$1.out")"; fails hidden.out etcd --config-file "pki/$1/etcd.yaml")
        grep -F '`initial-cluster-state: \"existing\"`' hidden.out
        [ ! -e "data/$1.etcd/member" ]
    fi
    grep -E '^[a-z-]+: ' "replace-$1.out" >>"pki/$1/etcd.yaml"
    start "$1"
    wait $replacing
}
# serves VALUE: all three members are voters, and have it.
serves() {
    retry etcdctl endpoint health
    for url in ${ETCDCTL_ENDPOINTS//,/ }; do
        [ "$(ETCDCTL_ENDPOINTS=$url etcdctl get key --print-value-only)" = "$1" ]
    done
    [ "$(etcdctl member list | grep -c 'started.*false$')" = 3 ]
}

age-keygen -o backup.key
etcdutl init --member m1=127.0.0.1,m2=127.0.0.2 --output pki --config-dir pki --data-dir data \
    --backup-url "file://$PWD/archive" --backup-recipients "$(age-keygen -y backup.key)" --audit-log "$PWD/audit.log" \
    --listen-metrics --auto-compaction-retention 1h --quota-backend-bytes 100MB >init.out
fails decisions.out grep 'to decide' init.out
for name in m1 m2; do echo 'backup-max-lag: 100ms' >>pki/$name/etcd.yaml; done
: >issue.out
start m1
start m2
follow init.out etcdctl.env
retry etcdctl endpoint health
follow init.out 'user add'
follow init.out 'auth enable'
etcdctl put key first

# Add a member.
eval "$(printed init.out 'cert issue' | sed s/NAME=HOST/m3=127.0.0.3/)" >issue.out
retry follow issue.out 'member add'
start m3
retry follow issue.out 'member promote'
ETCDCTL_ENDPOINTS+=,$(grep -o 'https://[^ ]*:2379' issue.out)
serves first
curl -sSf http://127.0.0.3:2381/metrics | grep -E '^etcd_server_quota_backend_bytes (1e\+0?8|100000000)$'
[ -e audit.m3.log ]

# Replace a founder, whose file says that the cluster is new.
lose m2
replace m2 "$(printed init.out 'member replace' | sed s/NAME/m2/)" with-variables-first
serves first

# Lose the quorum.
lose m2 m3
has_advice() { fails doctor.out etcdctl doctor && grep -F 'force-new-cluster: true' doctor.out | grep -F "$PWD/pki/m1/etcd.yaml"; }
retry has_advice
stop m1
follow doctor.out 'cp -a'
echo 'force-new-cluster: true' >>pki/m1/etcd.yaml
start m1
retry grep -q 'remove force-new-cluster from' m1.log
for name in m2 m3; do replace $name "$(printed doctor.out "member replace $name")"; done
serves first
# The key that was left in the file splits nothing, neither at a restart nor in a restore.
stop m1
fails leftover.out etcd --config-file pki/m1/etcd.yaml
grep 'would split it' leftover.out | grep -F 'in pki/m1/etcd.yaml, --force-new-cluster is `force-new-cluster: true`'
restore() { eval "$(printed init.out 'backup restore' | sed "s/NAME/$1/; s/KEY_FILE/backup.key/") ${2-}"; }
fails leftover.out restore m1
grep 'remove that key' leftover.out
etcdutl cert renew --dir pki admin 2>&1 | grep 'remove that before you copy'
sed -i /force-new-cluster/d pki/m1/etcd.yaml
start m1
serves first

# Restore. The files of m1 and m2 list only two members.
etcdctl put key archived
is_archived() { etcdutl backup log --config-file pki/m3/etcd.yaml --identity backup.key --values | grep archived; }
retry is_archived
ETCDCTL_ENDPOINTS=https://127.0.0.1:2379 etcdctl snapshot save snapshot.db
stop m1 m2 m3
etcdutl verify --config-file pki/m1/etcd.yaml
etcdutl defrag --config-file pki/m1/etcd.yaml
for name in m1 m2 m3; do
    fails in-use.out restore $name
    follow in-use.out 'mv '
done
# as NAME OUTPUT: runs m1's restore in OUTPUT for the member NAME.
as() { eval "$(printed "$2" 'etcdutl .* restore ' | sed "s,pki/m1/,pki/$1/,; s,drill-m1,drill-$1,")"; }
fails stale.out restore m1
as m1 stale.out 2>restore.out
for name in m2 m3; do as $name restore.out; done
for name in m1 m2 m3; do start $name; done
serves archived

# A repeated restore needs a new token, and a bump above the revisions of the last one. One failure names all that is missing.
drill() { etcdutl "$@" --config-file pki/m1/etcd.yaml --data-dir drill-m1; }
low=(--bump-revision 1000000000 --mark-compacted)
revision() { grep -oP '"revision": \K\d+' "$1"; }
for source in 'snapshot restore snapshot.db' "backup restore file://$PWD/snapshot.db" 'backup restore --identity backup.key --to-revision 2'; do
    read -ra words <<<"$source"
    fails low.out drill "${words[@]}" "${low[@]}"
    [ "$(grep -cE 'other voters|new --initial-cluster-token|would miss writes' low.out)" = 3 ]
    [ ! -e drill-m1 ]
    as m1 low.out 2>first.out
    as m3 first.out 2>second.out
    [ "$(revision first.out)" -gt $(($(revision restore.out) + 1000000000)) ]
    [ "$(revision first.out)" = "$(revision second.out)" ]
    grep -ohP '"cluster-id": "\K\w+' first.out second.out | sort -u >>ids
    rm -r drill-m1 drill-m3
done
[ "$(wc -l <ids)" = 3 ]
[ "$(sort -u ids | wc -l)" = 3 ]

# A sole member gets a new cluster ID each time, and needs no archive.
mkdir -p lost
sed "s,$PWD/archive,$PWD/lost/archive," pki/m1/etcd.yaml >lost/etcd.yaml
for name in a b; do
    etcdutl snapshot restore snapshot.db --config-file lost/etcd.yaml --data-dir lost/$name \
        --initial-cluster m1=https://127.0.0.1:2380 "${low[@]}" 2>$name.out
done
grep 'cannot check --bump-revision' a.out
[ "$(grep -ohP '"cluster-id": "\K\w+' a.out b.out | sort -u | wc -l)" = 2 ]

# A cluster from a snapshot takes its archive over. It keeps the snapshot's revision only on request.
lose m1 m2 m3
fails unbumped.out etcdutl snapshot restore snapshot.db --config-file pki/m1/etcd.yaml
grep 'would miss writes' unbumped.out
fails token.out etcdutl snapshot restore snapshot.db --config-file pki/m1/etcd.yaml --bump-revision 0
for name in m3 m2 m1; do as $name token.out 2>snapshot.out; done
grep 'uses the revisions after' snapshot.out
for name in m1 m2 m3; do start $name; done
serves archived
cluster=$(grep -oP 'timeline of cluster \K\w+' snapshot.out)
last_timeline() { grep -oP "\d+-0*$cluster-\w+" | tail -n 1; }
# Members that start together may each begin a timeline, and then agree on the last.
have_agreed() {
    timeline=$(follow snapshot.out 'backup list' | last_timeline) || return
    for name in m1 m2 m3; do [ "$(grep 'a backup timeline' $name.log | last_timeline)" = "$timeline" ] || return; done
}
retry have_agreed
eval "$(printed snapshot.out 'backup take-over' | sed "s/TIMELINE/$timeline/")" | grep "$cluster owns"

# Rotate the CAs.
cp -r pki/admin old
follow init.out 'rotate trust' >trust.out
follow trust.out 'rotate reissue' >reissue.out
follow reissue.out 'rotate retire'
serves archived
fails old.out curl -sSf --cacert "$ETCDCTL_CACERT" --cert old/client.crt --key old/client.key https://127.0.0.3:2379/version
grep curl: old.out

# etcdutl connects with etcdctl's variables.
etcdutl preflight >preflight.out || true
grep 'all members have the same users' preflight.out

# A revoked member loses its open connections, both those that it has dialed and those that it has accepted.
etcdutl cert revoke --dir pki --member m3
on() { ETCDCTL_ENDPOINTS=https://127.0.0.$1:2379 etcdctl "${@:2}"; }
for name in m1 m2; do retry grep -q 'closed a peer connection whose certificate was revoked' $name.log; done
retry fails revoked.out on 3 --command-timeout 1s put key revoked
retry on 1 put key secret
[ "$(on 3 get key --consistency s --print-value-only)" != secret ]
