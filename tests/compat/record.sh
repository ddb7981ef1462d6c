#!/bin/bash
# record.sh BIN OUT PORT: has the programs in BIN write a data directory and a snapshot, and saves both in OUT with what
# those programs read from them. Listens on PORT and PORT+1. Never record a release's files again with newer programs.
set -euo pipefail
mkdir -p "$2"
bin=$(realpath "$1") out=$(realpath "$2") dump=$(realpath "$(dirname "$0")/dump.sh")
client=http://127.0.0.1:$3 peer=http://127.0.0.1:$(($3 + 1))
scratch=$(mktemp -d)
cd "$scratch"
trap 'kill "$member"; wait; rm -r "$scratch"' EXIT
ctl() { "$bin/etcdctl" --endpoints="$client" "$@"; }
start() {
    "$bin/etcd" --name=m1 --data-dir=data --bcrypt-cost=4 --log-level=error \
        --{listen,advertise}-client-urls="$client" --{listen,initial-advertise}-peer-urls="$peer" \
        --initial-cluster="m1=$peer" "$@" &
    member=$!
    ctl endpoint health --command-timeout=30s
}
put_leased() { ctl put "$1" leased --lease="$(ctl lease grant "$2" | cut -d' ' -f2)"; }

start --snapshot-count=50
for value in 1 2 3 4; do ctl put app/a $value; done
ctl put app/deleted x
ctl del app/deleted
ctl compact 4 --physical
ctl put $'app/\xff' $'\x01\xfe'
put_leased app/leased 3600
# Branch and overflow pages.
for key in $(seq 60); do ctl put "bulk/$key" "$(seq 100)"; done
seq 3000 | ctl put bulk/large
ctl user add root:secret
ctl user grant-role root root
ctl user add alice:wonder
ctl role add reader
ctl role grant-permission reader read app/ --prefix
ctl user grant-role alice reader
ctl auth enable
"$dump" "$bin/etcdctl" "$client" >"$out/snapshot.txt"
export ETCDCTL_USER=root:secret
ctl snapshot save snapshot.db
kill "$member"
wait

# These entries reach only the WAL.
start --backend-batch-interval=1h
ctl put app/a only-in-the-wal
put_leased app/tail 7200
printf '\nput app/txn 1\ndel bulk/7\n\n\n' | ctl txn
kill -KILL "$member"
wait
tar --sparse --owner=0 --group=0 -czf "$out/files.tar.gz" data snapshot.db

start
env -u ETCDCTL_USER "$dump" "$bin/etcdctl" "$client" >"$out/data.txt"
"$bin/etcd" --version >"$out/version.txt"
