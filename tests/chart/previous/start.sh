#!/bin/sh
# Starts Go etcd in the stand-in for Bitnami's chart 8. A pod whose member was removed joins as a new one.
set -eu
ctl() { etcdctl --endpoints="$server" --user="root:$ETCD_ROOT_PASSWORD" "$@"; }

# A stale DNS record may lead to the cluster of another scenario.
find_cluster() {
    for server in $(echo "$SERVERS" | tr , ' '); do
        if members=$(ctl member list) && echo "$members" | grep -qF "$server"; then return; fi
    done
    false
}

if find_cluster && ! echo "$members" | grep -qF "$ETCD_INITIAL_ADVERTISE_PEER_URLS"; then
    rm -rf "$ETCD_DATA_DIR"
    until ctl member add "$ETCD_NAME" --peer-urls="$ETCD_INITIAL_ADVERTISE_PEER_URLS"; do sleep 1; done
    export ETCD_INITIAL_CLUSTER_STATE=existing
fi
exec etcd
