#!/bin/bash
# record_archive.sh BIN OUT PORT: saves in OUT a continuous backup by the programs in BIN, and what the live member served
# at two points. Listens on PORT and PORT+1. Record each format version once.
set -euo pipefail
mkdir -p "$2"
bin=$(realpath "$1") out=$(realpath "$2") dump=$(realpath "$(dirname "$0")/dump.sh")
client=http://127.0.0.1:$3 peer=http://127.0.0.1:$(($3 + 1))
scratch=$(mktemp -d)
cd "$scratch"
trap 'jobs -p | xargs -r kill; wait; rm -r "$scratch"' EXIT
ctl() { "$bin/etcdctl" --endpoints="$client" "$@"; }

"$bin/etcd" --name=m1 --bcrypt-cost=4 --log-level=error --backup-url="file://$scratch/archive" --backup-max-lag=250ms \
    --{listen,advertise}-client-urls="$client" --{listen,initial-advertise}-peer-urls="$peer" --initial-cluster="m1=$peer" &
ctl endpoint health --command-timeout=30s
for value in 1 2 3 4; do ctl put app/a $value; done
ctl put app/deleted x
ctl del app/deleted
ctl compact 4 --physical
ctl put app/compressible "$(printf %0500d 0)"
ctl put $'app/\xff' leased --lease="$(ctl lease grant 3600 | cut -d' ' -f2)"
ctl user add root:secret
ctl user grant-role root root
ctl user add alice:wonder
ctl role add reader
ctl role grant-permission reader read app/ --prefix
ctl user grant-role alice reader
ctl auth enable
"$dump" "$bin/etcdctl" "$client" >"$out/middle.txt"
date -u +%FT%T.%NZ >"$out/middle.time"
printf '\nput app/txn 1\ndel app/compressible\n\n\n' | ctl --user=root:secret txn
"$dump" "$bin/etcdctl" "$client" >"$out/newest.txt"
kill $!
wait
tar --owner=0 --group=0 -czf "$out/files.tar.gz" archive
