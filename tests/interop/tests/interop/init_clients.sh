#!/bin/bash
# JSON clients and grpc-proxy on a mixed cluster from `etcdutl init`, with auth, in a network namespace. See init.rs.
set -euxo pipefail
etcd=$1 ctl=$2 utl=$3 go_etcd=$4
ip link set lo up

retry() { until "$@"; do sleep 0.1; done; }
# fails_with TEXT COMMAND...
fails_with() {
    if "${@:2}" >failure 2>&1; then return 1; fi
    cat failure >&2
    grep -qF -- "$1" failure
}
admin() { XDG_CONFIG_HOME=$PWD ETCDCTL_CONTEXT=admin "$ctl" "$@"; }

"$utl" init --member m1=127.0.0.2 --member go=127.0.0.3 --output pki --config-dir pki --data-dir data
"$etcd" --config-file pki/m1/etcd.yaml 2>m1.log &
"$go_etcd" --config-file pki/go/etcd.yaml 2>go.log &
admin context create admin --from pki
retry admin endpoint health
admin user add root --no-password
admin user add app:secret
admin role add app
admin role grant-permission app readwrite /apisix/ --prefix
admin user grant-role app app
admin auth enable
"$utl" cert issue --dir pki --user app
"$utl" cert issue --dir pki --user app --no-cn

port=2379
# json PATH CURL_ARGUMENTS...
json() {
    curl -sS --fail-with-body --http1.1 --cacert "$user/client-ca.crt" --cert "$user/client.crt" --key "$user/client.key" \
        "https://$host:$port$1" "${@:2}"
}
rpc() { "$ctl" --endpoints "https://$host:$port" --cacert "$user/client-ca.crt" --cert "$user/client.crt" --key "$user/client.key" "$@"; }
log_in() { json /v3/auth/authenticate -d '{"name":"app","password":"secret"}'; }
with_token() { json "/v3/$1" -H "Authorization: $token" -d "$2" "${@:3}"; }
encoded() { printf %s "$1" | base64; }
range="\"key\":\"$(encoded /apisix/)\",\"range_end\":\"$(encoded /apisix0)\""
route="\"key\":\"$(encoded /apisix/routes/1)\""

user=pki/users/app
host=127.0.0.3 fails_with CommonName log_in
host=127.0.0.2 fails_with "$(grep CommonName failure); use a certificate without a CN" log_in

# The kinds of request that APISIX sends: at its start, for its Admin API, and to follow changes.
user=pki/users/app.no-cn
for host in 127.0.0.2 127.0.0.3; do
    json /version | grep etcdcluster
    fails_with 'user name is empty' json /v3/kv/range -d "{$range}"
    token=$(log_in | grep -oP '"token":"\K[^"]+')
    with_token kv/put "{\"key\":\"$(encoded /apisix/routes/)\",\"value\":\"$(encoded init_dir)\"}"
    revision=$(with_token kv/range "{$range}" | grep -oP '"revision":"\K\d+')
    with_token watch "{\"create_request\":{$range,\"start_revision\":$((revision + 1)),\"progress_notify\":true}}" -N >"$host.events" &
    lease=$(with_token lease/grant '{"TTL":60}' | grep -oP '"ID":"\K\d+')
    put="{$route,\"value\":\"e30=\",\"lease\":\"$lease\"}"
    with_token kv/txn "{\"compare\":[{$route,\"target\":\"MOD\",\"mod_revision\":0}],\"success\":[{\"requestPut\":$put}]}" | grep '"succeeded":true'
    with_token lease/keepalive "{\"ID\":\"$lease\"}" | grep '"TTL":"60"'
    with_token kv/deleterange "{$route}" | grep '"deleted":"1"'
    retry grep DELETE "$host.events"
done

# A proxy's own RPCs have no token. It checks its health with a read, and may follow the member list.
for host in 127.0.0.2 127.0.0.3; do
    fails_with 'permission denied' rpc get /apisix/routes/
    fails_with 'permission denied' rpc put /apisix/routes/ x
    fails_with 'user name is empty' rpc user list
    rpc member list
    fails_with 'user name is empty' json /v3/cluster/member/list -d '{}'
done

fails_with '--no-cn --san HOST' "$etcd" grpc-proxy start --cert pki/users/app/client.crt --key pki/users/app/client.key
proxied() { port=23790 rpc "$@"; }
count_denials() { for member in 127.0.0.2 127.0.0.3; do host=$member json /metrics; done | grep 'cause="permission"'; }
# Each proxy runs the command that `cert issue` prints.
declare -A proxy=([127.0.0.4]=$etcd [127.0.0.5]=$go_etcd)
etcd() { "${proxy[$host]}" "$@"; }
for host in "${!proxy[@]}"; do
    printed=$("$utl" cert issue --dir pki --user "proxy-$host" --no-cn --san "$host")
    eval "$(tail -n +2 <<<"$printed")" 2>"$host.log" &
    retry proxied --user app:secret put /apisix/via "$host"
    proxied --user app:secret get /apisix/via | grep "$host"
    fails_with 'permission denied' proxied --user app:secret put /other x
    # The proxy does not forward the CN of root.
    user=pki/admin fails_with 'permission denied' proxied get /apisix/via
    denials=$(count_denials)
    port=23790 retry json /proxy/health
    [ "$(count_denials)" = "$denials" ]
done

"$utl" cert revoke --dir pki --user app
for host in 127.0.0.2 127.0.0.3; do fails_with curl: json /version; done
for host in "${!proxy[@]}"; do
    fails_with 'deadline exceeded' proxied --user app:secret --command-timeout 1s get /apisix/via
    user=pki/admin proxied --user app:secret get /apisix/via
done
