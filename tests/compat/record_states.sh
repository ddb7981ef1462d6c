#!/bin/bash
# record_states.sh BIN GO_ETCD OUT PORT: saves in OUT a cluster with a recovering member, both sites of an interrupted and of a
# finished switchover, and an archive with a release marker. The programs in BIN write them; GO_ETCD is 3.6.5. Run record.sh with
# the same OUT first: the first three start from its snapshot. Listens on PORT+1 to PORT+3. Record each release once.
set -euo pipefail
bin=$(realpath "$1") go=$(realpath "$2") out=$(realpath "$3") port=$4 dump=$(realpath "$(dirname "$0")/dump.sh")
scratch=$(mktemp -d)
trap 'jobs -p | xargs -r kill -KILL; wait; rm -r "$scratch"' EXIT
tar -C "$scratch" -xf "$out/files.tar.gz" snapshot.db
client() { echo "http://127.0.0.1:$((port + $1))"; }
ctl() { "$bin/etcdctl" --endpoints="$(client "$1")" --user=root:secret --command-timeout=30s "${@:2}"; }
await() { until "$@"; do sleep 0.2; done; }
# Peers use sockets in the working directory, so that the members find each other wherever they are unpacked.
identify() { identity=("--name=m$1" "--data-dir=m$1" "--initial-advertise-peer-urls=unix://m$1:0" "--initial-cluster=${members:-m$1=unix://m$1:0}"); }
restore() { identify "$1" && "$bin/etcdutl" snapshot restore ../snapshot.db "${identity[@]}"; }
start() {
    identify "$1"
    "${program:-$bin/etcd}" "${identity[@]}" --listen-peer-urls="unix://m$1:0" --{listen,advertise}-client-urls="$(client "$1")" \
        --bcrypt-cost=4 "${@:2}" 2>"m$1.log" &
    pid[$1]=$!
}
stop() { for n; do kill "${pid[n]}" && { wait "${pid[n]}" || true; }; done; }
begin() { mkdir "$scratch/$1" && cd "$scratch/$1"; }
save() { tar --sparse --owner=0 --group=0 -czf "$out/$1.tar.gz" "${@:2}"; }

# Only m2 still has the user bob. If m3 voted, m1 could lead without that write.
begin recovering
members=m1=unix://m1:0,m2=unix://m2:0,m3=unix://m3:0
for n in 1 2 3; do restore $n && start $n; done
await ctl 1 endpoint health --cluster
stop 1
await ctl 2 endpoint health
ctl 2 user add bob:acknowledged
"$dump" "$bin/etcdctl" "$(client 2)" >"$out/recovering.txt"
stop 3 2
rm -r m3
start 1
await curl -sf -m 5 --unix-socket m1:0 http://m1/members
start 3 --initial-cluster-state=existing
await grep -q 'waiting to recover the lost Raft log' m3.log
stop 3 1
test -s m3/member/recovering
save recovering m1 m2 m3

# m1 is the primary, and m2 its standby.
begin switchover
members=
start_sites() {
    start 1 --backup-url="file://$PWD/archive" --backup-max-lag=250ms
    await compgen -G 'archive/*/base/*.db'
    start 2 --standby-url="file://$PWD/archive"
    await ctl 2 get app/a --consistency=s
}
is_sealed() { [[ $(ctl 1 get app/a 2>&1) == *'is sealed'* ]]; }
restore 1
start_sites
mkfifo progress
"$bin/etcdctl" --endpoints="$(client 1)" --user=root:secret standby switchover --standby "$(client 2)" 2>progress &
while read -r line; do
    [[ $line != 'Handing'* ]] || { echo "the switchover was interrupted too late; run this again" && exit 1; }
    [[ $line != *'apply the seal.' ]] || kill -KILL $!
done <progress
is_sealed
stop 2 1
save sealed m1 m2 archive
start_sites
ctl 1 standby switchover --standby "$(client 2)"
stop 2 1
save handed-over m1 m2

# The put lacks permission. It takes effect only because the marker names Go etcd 3.6.5.
begin marker
members=m1=unix://m1:0,m2=unix://m2:0
program=$go start 2
start 1 --backup-url="file://$PWD/archive" --backup-max-lag=250ms
until curl -s "$(client 1)/version" | grep -q '"etcdcluster":"3.6' && compgen -G 'archive/*/base/*.db'; do sleep 1; done
ctl 2 user add root:secret
ctl 2 user add alice:wonder
ctl 2 auth enable
token=$(curl -sSf -d '{"name":"alice","password":"wonder"}' "$(client 2)/v3/auth/authenticate" | jq -r .token)
curl -sSf -H "Authorization: $token" "$(client 2)/v3/kv/txn" \
    -d "{\"success\":[{\"request_txn\":{\"success\":[{\"request_put\":{\"key\":\"$(printf nested | base64)\"}}]}}]}"
ctl 1 get nested | grep nested
sleep 3
stop 1 2
grep -rq oxetcd-releases m1/member/wal
save marker archive
