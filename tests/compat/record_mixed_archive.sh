#!/bin/bash
# record_mixed_archive.sh BIN GO_ETCD OUT PORT: saves in OUT a continuous backup by oxetcd 0.2.0, in BIN, alongside Go etcd
# 3.5.33, and what it served. Its log has a delete without permission that took effect. Listens on PORT to PORT+3.
set -euo pipefail
mkdir -p "$3"
bin=$(realpath "$1") go=$(realpath "$2") out=$(realpath "$3") dump=$(realpath "$(dirname "$0")/dump.sh")
clients=("http://127.0.0.1:$4" "http://127.0.0.1:$(($4 + 1))")
peers=("http://127.0.0.1:$(($4 + 2))" "http://127.0.0.1:$(($4 + 3))")
scratch=$(mktemp -d)
cd "$scratch"
trap 'jobs -p | xargs -r kill; wait; rm -r "$scratch"' EXIT
ctl() { "$bin/etcdctl" --endpoints="${clients[1]}" "$@"; }
start() {
    "${@:2}" --name="m$1" --bcrypt-cost=4 --log-level=error --initial-cluster="m0=${peers[0]},m1=${peers[1]}" \
        --{listen,advertise}-client-urls="${clients[$1]}" --{listen,initial-advertise}-peer-urls="${peers[$1]}" &
}

start 1 "$go"
start 0 "$bin/etcd" --backup-url="file://$scratch/archive" --backup-max-lag=250ms
member=$!
until curl -s "${clients[0]}/version" | grep -q '"etcdcluster":"3.5' && compgen -G 'archive/*/base/*.db'; do sleep 1; done
for value in 1 2 3 4; do ctl put app/a $value; done
ctl compact 4 --physical
ctl put app/deleted x
ctl user add root:secret
ctl user add alice:wonder
ctl role add reader
ctl role grant-permission reader read app/ --prefix
ctl user grant-role alice reader
curl -sSf -d '{"action":"ACTIVATE","memberID":1,"alarm":"NOSPACE"}' "${clients[1]}/v3/maintenance/alarm"
ctl auth enable
ctl --user=alice:wonder del app/deleted
ctl --user=root:secret alarm disarm
ctl --user=root:secret put app/after 1
"$dump" "$bin/etcdctl" "${clients[0]}" >"$out/newest.txt"
sleep 3
kill "$member"
wait "$member" || true
tar --owner=0 --group=0 -czf "$out/files.tar.gz" archive
