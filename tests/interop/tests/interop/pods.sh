# shellcheck shell=bash
# Runs the scenario $0 in an empty directory and in new namespaces. Arguments: etcd, etcdctl, a CA, a certificate
# and its key, and one without the pods' names and its key.
set -eu
etcd=$1 etcdctl=$2 certificate=$4 key=$5 nameless=(--peer-cert-file "$6" --peer-key-file "$7")
unset HTTP_PROXY HTTPS_PROXY NO_PROXY http_proxy https_proxy no_proxy
mount -t tmpfs none /etc
ip link set lo up
trap 'echo "line $LINENO: $BASH_COMMAND" >&2; tail -n 8 log.* >&2' EXIT
for n in 0 1 2; do echo "127.0.1.1$n etcd-$n.headless.test"; done >/etc/hosts

sets=apis/apps/v1/namespaces/test/statefulsets
mkdir -p $sets account
cp "$3" account/ca.crt
echo secret >account/token
echo test >account/namespace
export KUBERNETES_SERVICE_HOST=127.0.0.1 KUBERNETES_SERVICE_PORT=6443
openssl s_server -quiet -WWW -accept 127.0.0.1:6443 -cert "$certificate" -key "$key" >log.api 2>&1 &

pids=() scheme=http

eventually() {
    for _ in $(seq 900); do
        if "$@" >/dev/null 2>&1; then return; fi
        sleep 0.1
    done
    "$@"
}

scale() {
    echo "{\"kind\": \"StatefulSet\", \"metadata\": {}, \"spec\": {\"replicas\": $1}}" >set.json
    mv set.json $sets/etcd
}

# ORDINAL FLAGS...: only pod 0 is listed, as after `kubectl scale`.
start() {
    local host=etcd-$1.headless.test address=127.0.1.1$1
    "$etcd" --name "etcd-$1" --data-dir "data$1" --stateful-set etcd --stateful-set-token-dir account \
        --auto-rejoin --auto-rejoin-removed --strict-reconfig-check=false --listen-metrics-urls "http://$address:2381" \
        --listen-client-urls "http://$address:2379" --advertise-client-urls "http://$host:2379" \
        --listen-peer-urls "$scheme://$address:2380" --initial-advertise-peer-urls "$scheme://$host:2380" \
        --initial-cluster "etcd-0=$scheme://etcd-0.headless.test:2380" "${@:2}" >"log.$1" 2>&1 &
    pids[$1]=$!
}

# ORDINALS...: signals all before it waits for any.
stop() {
    for n; do kill "${pids[n]}"; done
    for n; do wait "${pids[n]}" || true; done
}

ctl() { "$etcdctl" --endpoints "127.0.1.1$1:2379" --command-timeout=2s "${@:2}"; }
has_voters() { [ "$(ctl "$1" member list | grep -c ', started, .*, false$')" = "$2" ] && ctl "$1" get k; }
has_key() { [ "$(ctl "$1" get k --print-value-only)" = v ]; }
# ORDINAL PATH PATTERN
shows() { curl -s -m 20 "http://127.0.1.1$1:2381$2" | grep -q "$3"; }

three_pods() {
    scale 3
    for n in 0 1 2; do start $n "$@"; done
    for n in 0 1 2; do eventually has_voters $n 3; done
    eventually ctl 0 put k v
}

shrinking() {
    three_pods
    # Without pods, or without a readable StatefulSet, nobody is surplus.
    scale 0
    stop 2
    mv account gone
    scale 1
    stop 0 1
    mv gone account

    start 0
    eventually shows 0 /readyz 'scale the StatefulSet to at least 2'
    shows 0 /metrics '^oxetcd_cluster_voters 3$'
    shows 0 /metrics '^oxetcd_stateful_set_replicas 1$'
    scale 3
    for n in 1 2; do start $n; done
    for n in 0 1 2; do eventually has_voters $n 3; done

    # A rollback scales down and restarts the rest at once.
    scale 1
    stop 0 1 2
    start 0
    eventually has_voters 0 1
    has_key 0
}

founding() {
    three_pods
    stop 0 1 2
    rm -r data0
    start 0
    eventually shows 0 /readyz 'waits for etcd-1, etcd-2'
    for n in 1 2; do start $n; done
    eventually has_key 0
    eventually has_voters 0 3

    # The leader removes a member that could not leave.
    kill -9 "${pids[2]}"
    scale 2
    eventually has_voters 0 2
}

peer_tls() {
    local tls=(--peer-cert-file "$certificate" --peer-key-file "$key" --peer-trusted-ca-file account/ca.crt
        --peer-client-cert-auth --peer-skip-client-san-verification)
    # A sole member may change.
    scale 1
    start 0
    eventually ctl 0 put k v
    stop 0
    scheme=https
    three_pods "${tls[@]}"
    ctl 1 member list | grep -q 'https://etcd-0.headless.test:2380'

    stop 2
    scheme=http start 2
    if wait "${pids[2]}"; then false; fi
    grep -q 'dial this one at the peer URL https://etcd-2' log.2

    # It can still dial the others.
    start 2 "${tls[@]}" "${nameless[@]}"
    eventually has_key 2
    shows 2 /readyz 'stateful_set failed: it cannot connect to its own peer URL'
    stop 2
    start 2 "${tls[@]}"
    eventually shows 2 /readyz '^ok$'

    # Pod 2 does not learn of its removal, and returns after the scheme has changed back.
    stop 2
    scale 1
    stop 1
    eventually has_voters 0 1
    stop 0
    scheme=http
    start 0
    eventually has_key 0
    scale 3
    for n in 1 2; do start $n; done
    eventually has_voters 2 3
}

old_volumes() {
    scale 1
    start 0
    eventually ctl 0 put k old
    stop 0
    cp -a data0 old
    three_pods

    # Pod 0 knows nothing of the others, which must not take that for their removal.
    stop 0 1 2
    rm -r data0
    mv old data0
    for n in 0 1 2; do start $n; done
    eventually shows 1 /readyz '^ok$'
    if wait "${pids[0]}"; then false; fi
    # Once it is removed, no leader contradicts its fence.
    eventually ctl 1 member remove "$(ctl 1 member list | grep etcd-0 | cut -d, -f1)"
    stop 1 2
    for n in 1 2; do start $n; done
    eventually has_voters 1 2
    start 0
    eventually has_key 0
    eventually has_voters 0 3

    stop 0 1 2
    rm -r data0
    scale 1
    start 0
    eventually ctl 0 put k new
    scale 3
    for n in 1 2; do start $n; done
    eventually shows 0 /readyz 'serves other data than etcd-1, etcd-2'
    eventually shows 1 /readyz 'serves other data than etcd-0'

    stop 0 1 2
    rm -r data0
    mv data1 data0
    start 0
    eventually shows 0 /readyz 'this volume is that of the member at http://etcd-1'
}

# As in a rollback that scales up and drops the credentials.
growing() {
    echo secret >password
    scale 1
    start 0 --root-password-file password --bcrypt-cost 4
    eventually ctl 0 --user root:secret put k v
    scale 2
    start 1
    eventually shows 1 /readyz '^ok$'
    shows 0 /metrics '^oxetcd_cluster_voters 2$'
    [ "$(ctl 1 --user root:secret get k --print-value-only)" = v ]
}

# ADDRESSES...: the last digits of those that DNS has for the pods.
resolve() { printf '127.0.1.1%s etcd-0.headless.test\n127.0.1.1%s etcd-1.headless.test\n127.0.1.1%s etcd-2.headless.test\n' "$@" >/etc/hosts; }

stale_names() {
    "$etcd" --data-dir data9 --listen-client-urls http://127.0.1.19:2379 --advertise-client-urls http://127.0.1.19:2379 \
        --listen-peer-urls http://127.0.1.19:2380 >log.9 2>&1 &
    eventually ctl 9 put k unrelated

    # Pod 2 may have data, whoever responds at its address.
    resolve 0 1 1
    scale 3
    for n in 0 1; do start $n; done
    eventually shows 0 /readyz 'waits for etcd-2$'
    resolve 0 1 9
    stop 0
    start 0
    eventually grep -q 'etcd-2: a member of an unrelated cluster' log.0
    resolve 0 1 2
    start 2
    for n in 0 1 2; do eventually shows $n /readyz '^ok$'; done
    ctl 0 put k v

    # The streams stay, but a pod that lost its volume finds the stranger. The proxy is for a backup.
    stop 2
    rm -r data2
    resolve 9 1 2
    HTTPS_PROXY=http://127.0.0.1:1 start 2
    eventually grep -q 'rejoining as a learner' log.2
    resolve 0 1 2
    eventually shows 2 /readyz '^ok$'
    [ "$(ctl 9 member list | wc -l)" = 1 ]

    stop 2
    resolve 0 1 9
    start 2
    eventually shows 2 /readyz 'cannot both dial each other yet'
    has_key 2
    resolve 0 1 2
    eventually shows 2 /readyz '^ok$'

    # A member rejects requests for a peer, and for another cluster.
    for header in 'To-Url: http://etcd-1.headless.test:2380' 'To-Cluster: 1'; do
        curl -si -H "X-Oxetcd-$header" -H 'X-Oxetcd-To-Url: alias' http://127.0.1.10:2380/version | grep -q '^HTTP/1.1 421'
    done
    curl -si -H 'X-Oxetcd-To-Url: http://etcd-7.headless.test:2380' http://127.0.1.10:2380/raft/stream/message/1 | grep -q '^HTTP/1.1 421'

    # A copy with the original's flags, outside Kubernetes, waits until the URL leads to it.
    stop 2
    cp -a data2 data3
    start 2
    eventually has_key 2
    start 3 --name etcd-2 --initial-advertise-peer-urls http://etcd-2.headless.test:2380 --stateful-set ''
    eventually shows 3 /readyz 'another process has responded'
    stop 2
    sleep 2
    shows 3 /readyz 'another process has responded'
    resolve 0 1 3
    eventually grep -q 'established TCP streaming' log.3
}

"$0"
trap - EXIT
