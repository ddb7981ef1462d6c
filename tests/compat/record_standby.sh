#!/bin/bash
# record_standby.sh BIN OUT PORT: saves in OUT a primary with all its side files, its compressed archives (one of them encrypted, with
# the key), and a standby that stopped halfway. The programs in BIN write them. Listens on PORT to PORT+3. Record each release once.
set -euo pipefail
mkdir -p "$2"
bin=$(realpath "$1") out=$(realpath "$2") dump=$(realpath "$(dirname "$0")/dump.sh")
primary=$3 standby=$(($3 + 2))
scratch=$(mktemp -d)
cd "$scratch"
trap 'jobs -p | xargs -r kill; wait; rm -r "$scratch"' EXIT
ctl() { "$bin/etcdctl" --endpoints="127.0.0.1:$primary" --command-timeout=30s "$@"; }
start() {
    local client=http://127.0.0.1:$2 peer=http://127.0.0.1:$(($2 + 1))
    "$bin/etcd" --name=m1 --data-dir="$1" --bcrypt-cost=4 --log-level=error --backup-max-lag=250ms --initial-cluster="m1=$peer" \
        --{listen,advertise}-client-urls="$client" --{listen,initial-advertise}-peer-urls="$peer" "${@:3}" &
}
stop() { kill "$1" && { wait "$1" || true; }; }
await() { until "$@"; do sleep 0.2; done; }
has_middle() { "$bin/etcdctl" --endpoints="127.0.0.1:$standby" --user=root:secret get app/middle --consistency=s | grep -q middle; }

start primary "$primary" --backup-url="file://$scratch/compressed"
await compgen -G 'compressed/*/base/*.db'
for value in 1 2 3 4; do ctl put app/a $value; done
ctl put app/deleted x
ctl del app/deleted
ctl compact 4 --physical
ctl put $'app/\xff' leased --lease="$(ctl lease grant 3600 | cut -d' ' -f2)"
for key in $(seq 60); do ctl put "bulk/$key" "$(seq 100)"; done
ctl user add root:secret
ctl user grant-role root root
ctl user add alice:wonder
ctl role add reader
ctl role grant-permission reader read app/ --prefix
ctl user grant-role alice reader
ctl auth enable
"$dump" "$bin/etcdctl" "127.0.0.1:$primary" >"$out/compressed.txt"
stop $!

age-keygen -o identity
start primary "$primary" --backup-url="file://$scratch/encrypted" --backup-recipients="$(age-keygen -y identity)"
member=$!
await compgen -G 'encrypted/*/base/*.db'
start standby "$standby" --standby-url="file://$scratch/encrypted" --standby-identity=identity
ctl --user=root:secret put app/middle 1
await has_middle
stop $!
printf '\nput app/txn 1\ndel bulk/7\n\n\n' | ctl --user=root:secret txn
"$dump" "$bin/etcdctl" "127.0.0.1:$primary" >"$out/encrypted.txt"
stop "$member"

# Only a database above 64 MiB has an index file.
cp -r primary large
start large "$primary" --snapshot-count=10 --max-wals=1
for key in $(seq 70); do printf %01000000d 0 | ctl --user=root:secret put "large/$key"; done
await test -s large/member/db.index
sleep 5
"$dump" "$bin/etcdctl" "127.0.0.1:$primary" >"$out/large.txt"
stop $!
tar --sparse --owner=0 --group=0 -czf "$out/files.tar.gz" compressed encrypted identity primary standby
tar --sparse --owner=0 --group=0 -czf "$out/large.tar.gz" large
