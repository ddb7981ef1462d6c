#!/bin/sh
# Removes the member of a pod that stops, as Bitnami's chart 8 does by default.
set -eu
ctl() { etcdctl --endpoints="$SERVERS" --user="root:$ETCD_ROOT_PASSWORD" "$@"; }

id=$(ctl member list | grep -F "$ETCD_INITIAL_ADVERTISE_PEER_URLS" | cut -d, -f1)
# Go etcd rejects it for 5 s after another member's start.
for _ in $(seq 10); do
    if ctl member remove "$id"; then exit; fi
    sleep 1
done
