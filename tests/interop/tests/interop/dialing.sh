# shellcheck shell=bash
# Runs the scenario $0 in an empty directory and in new namespaces. Arguments: etcd and etcdctl, oxetcd's and then Go's.
set -eu
etcd=$1 etcdctl=$2 go_etcd=$3 go_etcdctl=$4
unset HTTP_PROXY HTTPS_PROXY NO_PROXY http_proxy https_proxy no_proxy
mount -t tmpfs none /etc
ip link set lo up
ip address add fe80::1/64 dev lo nodad
trap 'tail -n 5 log.* >&2; kill -9 $(jobs -p) 2>/dev/null || true' EXIT

eventually() { until "$@" >/dev/null 2>&1; do sleep 0.1; done; }

# PROGRAM NUMBER PEER_URL FLAGS...: serves clients on port 100N and peers on port 200N.
member() {
    "$1" --name "m$2" --data-dir "data$2" --listen-client-urls "http://0.0.0.0:100$2" \
        --advertise-client-urls "http://localhost:100$2" --listen-peer-urls "${3%%:*}://0.0.0.0:200$2" \
        --initial-advertise-peer-urls "$3" "${@:4}" >"log.$2" 2>&1 &
}

# PATTERN FLAGS...: etcdctl fails, and says why.
fails_with() {
    if "$etcdctl" --command-timeout=1s "${@:2}" get k 2>log.etcdctl; then return 1; fi
    grep -q "$1" log.etcdctl
    tail -n 1 log.etcdctl | grep -qx 'Error: context deadline exceeded'
}

spellings() {
    member "$etcd" 1 http://localhost:2001 --listen-client-urls "http://0.0.0.0:1001,unix://$PWD/s"
    eventually "$etcdctl" --endpoints localhost:1001 put k v
    echo '127.0.0.1 etcd_1.test' >/etc/hosts
    echo 'etcd-client 1001/tcp' >/etc/services
    for endpoint in :1001 http://:1001 0.0.0.0:1001 '[::]:1001' HTTP://ETCD_1.TEST:1001 etcd_1.test.:etcd-client \
        'http://u:p@127.0.0.1:1001/v3?a#b' 127.0.0.1:+01001 '[127.0.0.1]:1001' '[::ffff:7f00:1]:1001' '[0:0::1]:1001' \
        'http://[fe80::1%25lo]:1001' 'http://[fe80::1%251]:1001' ' :1001 ,' 'tcp://a:1,:1001' ':1001,a b' \
        unix:s unix://s "unix:$PWD/s" "unix://$PWD/%73?a" "UNIX://$PWD/s"; do
        for client in "$go_etcdctl" "$etcdctl"; do
            echo "$client $endpoint" >log.etcdctl
            "$client" --endpoints "$endpoint" put k v
        done
    done
}

causes() {
    member "$etcd" 1 http://localhost:2001 --listen-client-urls https://127.0.0.1:1001 --auto-tls
    # The second endpoint has TLS because the first has.
    eventually "$etcdctl" --endpoints https://:1,:1001 --insecure-skip-tls-verify put k v
    own=data1/fixtures/client
    member "$etcd" 2 http://localhost:2002 --listen-client-urls https://127.0.0.1:1002 --client-cert-auth \
        --cert-file $own/cert.pem --key-file $own/key.pem --trusted-ca-file $own/cert.pem
    fails_with 'dial tcp 127.0.0.1:1: connect: connection refused' --endpoints :1
    fails_with 'lookup m.test on .*:53: connection refused' --endpoints m.test:1
    fails_with 'x509: certificate' --endpoints https://0.0.0.0:1001 --cacert $own/cert.pem
    fails_with 'requires TLS' --endpoints :1001
    echo 'nobody:x:0:0::/:' >/etc/passwd
    dnsmasq --no-daemon --no-resolv --srv-host=_etcd-client-ssl._tcp.db.test,localhost,1001 2>log.dns &
    eventually grep -q started log.dns
    fails_with 'x509: .* db.test' --discovery-srv db.test --insecure-discovery=false --cacert $own/cert.pem
    eventually grep -q 'ready to serve' log.2
    fails_with 'server preface: .*ertificate' --endpoints https://127.0.0.1:1002 --cacert $own/cert.pem
    kill -STOP %2
    fails_with 'waiting for the server preface' --endpoints :1002
}

proxied() {
    printf 'Port 3128\nListen 127.0.0.1\nBasicAuth user secret\n' >proxy.conf
    # Only the proxy knows the name.
    unshare --mount sh -c 'mount -t tmpfs none /etc && echo 127.0.0.1 m.test >/etc/hosts &&
        echo hosts: files >/etc/nsswitch.conf && exec tinyproxy -d -c proxy.conf' >log.proxy 2>&1 &
    export http_proxy=user:secret@127.0.0.1:3128 HTTPS_PROXY=http://user:%73ecret@127.0.0.1:3128
    flags=(--peer-auto-tls --initial-cluster "m1=http://m.test:2001,m2=http://m.test:2002,m3=https://m.test:2003")
    member "$etcd" 1 http://m.test:2001 "${flags[@]}"
    member "$go_etcd" 2 http://m.test:2002 "${flags[@]}"
    for client in "$go_etcdctl" "$etcdctl"; do eventually "$client" --endpoints m.test:1001 put k v; done
    go_member=$!
    member "$etcd" 3 https://m.test:2003 "${flags[@]}"
    eventually "$etcdctl" --endpoints m.test:1003 put k v
    kill -9 $go_member
    # The quorum now depends on a CONNECT tunnel.
    eventually "$etcdctl" --endpoints m.test:1003 put k v
    NO_PROXY=.test fails_with 'lookup m.test' --endpoints m.test:1001
    HTTPS_PROXY=127.0.0.1:3128 fails_with 'proxyconnect.*407' --endpoints m.test:1001
}

late_name() {
    zoned='http://[fe80::1%25lo]:2002'
    flags=(--initial-cluster "m1=http://m.test:2001,m2=$zoned")
    member "$etcd" 1 'http://[::ffff:127.0.0.1]:2001' "${flags[@]}"
    eventually grep -q 'failed to resolve URL Host' log.1
    echo '127.0.0.1 m.test' >/etc/hosts
    member "$go_etcd" 2 "$zoned" "${flags[@]}"
    eventually "$etcdctl" --endpoints :1001 put k v
}

"$0"
