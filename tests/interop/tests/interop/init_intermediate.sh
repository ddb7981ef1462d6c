#!/bin/bash
# Members of both kinds under an intermediate CA, in a network namespace. See init.rs.
set -euxo pipefail
ctl=$2 utl=$3 go_ctl=$5
programs=("$1" "$4") pids=()
ip link set lo up

cert() { openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 900 -subj "/CN=$1" -keyout "$1.key" -out "$1.crt" "${@:2}"; }
cert company
for ca in etcd vpn; do cert $ca -CA company.crt -CAkey company.key; done
cert root -CA vpn.crt -CAkey vpn.key -addext basicConstraints=CA:FALSE
cat vpn.crt >>root.crt
cat company.crt >>etcd.crt
mkdir pki
for whom in --member={m0,m1}=127.0.0.1 --user=alice; do "$utl" cert issue --dir pki --ca etcd.crt "$whom"; done
# shellcheck source=/dev/null
. pki/users/alice/etcdctl.env
export ETCDCTL_ENDPOINTS=https://127.0.0.1:2079,https://127.0.0.1:2179

start() {
    for n in 0 1; do
        url=https://127.0.0.1:2$n
        "${programs[n]}" --name m$n --initial-cluster m0=https://127.0.0.1:2080,m1=https://127.0.0.1:2180 \
            --{listen,advertise}-client-urls="${url}79" --{listen,initial-advertise}-peer-urls="${url}80" \
            --cert-file pki/m$n/server.crt --key-file pki/m$n/server.key --trusted-ca-file pki/m$n/client-ca.crt \
            --peer-cert-file pki/m$n/peer.crt --peer-key-file pki/m$n/peer.key --peer-trusted-ca-file pki/m$n/peer-ca.crt 2>>m$n.log &
        pids[n]=$!
    done
    until "$go_ctl" endpoint health; do sleep 0.1; done
}
# The ports that respond to the certificate $1.
open_to() {
    for port in 2079 2080 2179 2180; do
        if curl -sf --http1.1 --cacert "$ETCDCTL_CACERT" --cert "$1.crt" --key "$1.key" https://127.0.0.1:$port/version >/dev/null; then
            printf '%s ' $port
        fi
    done
}
all='2079 2080 2179 2180 '

# As 0.5.0 wrote them.
for bundle in pki/m?/*-ca.crt; do cat company.crt >>"$bundle"; done
start
[ "$(open_to root)" = "$all" ]
"$utl" cert list --dir pki 2>warnings
[ "$(grep -c 'etcdutl cert trim' warnings)" = 4 ]
"$ctl" doctor -w json >report || true
grep -o 'every certificate under.*CN=company.*2079.*2179.*2080.*2180' report

"$utl" cert trim --dir pki
kill -KILL "${pids[@]}"
wait
start
[ "$(open_to root)" = '' ]
[ "$(open_to pki/m0/peer)" = "$all" ]
"$utl" cert list --dir pki 2>warnings
[ ! -s warnings ]
