#!/bin/bash
# A mixed cluster on copies of the generated files, in a network namespace. See init.rs.
set -euxo pipefail
declare -A program=([010]=$1 [no]=$3 [root]=$4 [new]=$4) pid
utl=$2 ctl=$5 pki="it's \$pki" hosts='#hosts: "x"'
ip link set lo up

retry() { until "$@"; do sleep 0.1; done; }
start() {
    "${program[$1]}" --config-file "$hosts/$1/etcd.yaml" 2>>"$1.log" &
    pid[$1]=$!
}
restart() {
    kill -KILL "${pid[$1]}"
    wait "${pid[$1]}" || true
    start "$1"
    retry "$ctl" endpoint health
}
copy() { for name; do cp -r "$pki/$name" "$hosts"; done; }
rotate() { "$utl" cert rotate "$1" --dir "$pki"; }
# fails_with TEXT COMMAND...
fails_with() {
    if "${@:2}" >failure 2>&1; then return 1; fi
    cat failure >&2
    grep -qF "$1" failure
}

"$utl" init --member root=127.0.0.2 --member no=localhost:3379 --member 010=127.0.0.3 \
    --output "$pki" --config-dir "$hosts" --data-dir data --auto-compaction-retention 1h --quota-backend-bytes 1GB --listen-metrics
# Its client port serves only gRPC.
echo 'listen-client-http-urls: https://localhost:3382' >>"$pki/no/etcd.yaml"
mkdir "$hosts"
copy root no 010
for name in root no 010; do start $name; done
# shellcheck source=/dev/null
. "$pki/admin/etcdctl.env"
retry "$ctl" endpoint health
"$ctl" user add root:secret
"$ctl" auth enable

# The member named root is no user, and a client is no peer.
member=$pki/root
ETCDCTL_CERT=$member/server.crt ETCDCTL_KEY=$member/server.key fails_with 'user name is empty' "$ctl" user list
peer_version() { curl -sSf --http1.1 --cacert "$pki/ca/peer-ca.crt" --cert "$1.crt" --key "$1.key" https://127.0.0.2:2380/version; }
peer_version "$pki/no/peer"
fails_with curl: peer_version "$pki/admin/client"
# Go's gateway dials its member with the server certificate.
curl -sSf --cacert "$ETCDCTL_CACERT" --cert "$pki/no/server.crt" --key "$pki/no/server.key" \
    https://127.0.0.2:2379/v3/auth/authenticate -d '{"name":"root","password":"secret"}'

cp -r "$pki/admin" old
rotate trust
fails_with 127.0.0.3:2380 rotate reissue
copy root no 010
fails_with 127.0.0.2:2379 rotate reissue
restart root
restart no
rotate reissue
copy root 010
fails_with localhost:3380 rotate retire
# A member is checked even if the operator leaves it out.
for peer in 127.0.0.2 127.0.0.3; do
    fails_with localhost:3379 "$utl" cert rotate retire --dir "$pki" --endpoints https://$peer:2380
done
fails_with 'no peer port' "$utl" cert rotate retire --dir "$pki" --endpoints https://127.0.0.3:2379
copy no
rotate retire
old_version() { curl -sSf --cacert "$ETCDCTL_CACERT" --cert old/client.crt --key old/client.key https://127.0.0.3:2379/version; }
old_version
copy root no 010
fails_with curl: old_version

fails_with listen-client-http-urls "$utl" cert issue --dir "$pki" --member new=127.0.0.4
"$utl" cert issue --dir "$pki" --member new=127.0.0.4 --like root
retry "$ctl" member add new --learner --peer-urls https://127.0.0.4:2380
copy new
start new
"$ctl" put greeting hello
has_joined() { ETCDCTL_ENDPOINTS=https://127.0.0.4:2379 "$ctl" get greeting --consistency s | grep hello; }
retry has_joined

# A revocation covers the certificate that a renewal has replaced, on every member and without a restart.
version_as() { curl -sSf --cacert "$ETCDCTL_CACERT" --cert "$1/client.crt" --key "$1/client.key" "https://$2/version"; }
"$utl" cert issue --dir "$pki" --user alice
cp -r "$pki/users/alice" laptop
"$utl" cert renew --dir "$pki" --new-keys users
version_as laptop 127.0.0.4:2379
"$utl" cert revoke --dir "$pki" --user alice
"$utl" cert revoke --dir "$pki" --member new
copy root no 010
for address in 127.0.0.2:2379 127.0.0.3:2379 localhost:3382; do
    fails_with curl: version_as laptop $address
    version_as "$pki/admin" $address
done
fails_with curl: peer_version "$pki/new/peer"
peer_version "$pki/no/peer"
