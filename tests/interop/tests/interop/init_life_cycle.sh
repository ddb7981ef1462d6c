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
fails stale.out restore m1
restore m1 "$(printed stale.out --initial-cluster=)" 2>restore.out
for name in m2 m3; do restore $name "$(sed -n 's/^Restore the other .* with \(--.*\), before you.*/\1/p' restore.out)"; done
for name in m1 m2 m3; do start $name; done
serves archived

# The founders' snapshot restores agree with each other, but not with the old cluster.
drill() { etcdutl snapshot restore snapshot.db --config-file "pki/$1/etcd.yaml" --data-dir "drill-$1" "${@:2}" 2>&1; }
fails stale.out drill m1
founders=$(grep -A 1 "or the file's" stale.out | tail -n 1 | tr -d " ")
for name in m1 m2; do drill $name "$founders"; done | grep -oP '"cluster-id": "\K\w+' | sort -u >ids
[ "$(wc -l <ids)" = 1 ]
fails ids.out grep -f ids replace-m2.out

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
