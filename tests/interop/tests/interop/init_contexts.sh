#!/bin/bash
# etcdctl with three clusters, while `context use` has chosen prod, in a network namespace. See init.rs.
set -euxo pipefail
etcd=$1 ctl=$2 utl=$3
ip link set lo up
export XDG_CONFIG_HOME=$PWD PATH=${ctl%/*}:$PATH

retry() { until "$@"; do sleep 0.1; done; }
# fails_with TEXT COMMAND...
fails_with() {
    if "${@:2}" >failure 2>&1; then return 1; fi
    cat failure >&2
    grep -qF -- "$1" failure
}

dev=http://127.0.0.3:2379
"$utl" init --member m1=127.0.0.2 --output pki --config-dir pki --data-dir data
"$etcd" --config-file pki/m1/etcd.yaml 2>prod.log &
"$etcd" --name dev --listen-client-urls $dev --advertise-client-urls $dev --listen-peer-urls http://127.0.0.3:2380 2>dev.log &
"$etcd" --name local 2>local.log &
echo secret >password
etcdctl context create prod --from pki
etcdctl context create prodpw --from pki --user app --password-file password
etcdctl context create dev --endpoints $dev
etcdctl context create local --endpoints 127.0.0.1:2379
for name in prod dev local; do retry etcdctl --context $name put name $name; done
etcdctl context use prod

# The commands of `lock` and `watch`.
name=(etcdctl get name --print-value-only)
test "$(etcdctl lock L -- "${name[@]}")" = prod
test "$(ETCDCTL_CONTEXT=prod etcdctl --context dev lock L -- "${name[@]}")" = dev
test "$(ETCDCTL_CONTEXT=prod etcdctl --endpoints $dev lock L -- "${name[@]}")" = local
test "$(etcdctl --context dev lock L -- "${name[@]}" --context local)" = local
test "$(etcdctl lock L -- env ETCDCTL_ENDPOINTS=$dev "${name[@]}")" = dev
fails_with 'exit status 7' etcdctl --context dev watch name --rev 1 -- sh -c "${name[*]} >watched; exit 7"
test "$(cat watched)" = dev

# Printed commands.
replace=(member replace x --peer-urls http://127.0.0.9:2380 --wait-timeout 1ms)
fails_with "resume with: etcdctl --endpoints=$dev member replace x" etcdctl --endpoints $dev "${replace[@]}"
etcdctl --context dev put /etcdctl-check-perf/a 1
fails_with "'etcdctl --context=dev del " etcdctl --context dev check perf
fails_with "'ETCDCTL_ENDPOINTS=$dev etcdctl del " env ETCDCTL_ENDPOINTS=$dev etcdctl check perf
fails_with "'etcdctl del " env XDG_CONFIG_HOME=/nonexistent etcdctl --endpoints $dev check perf

# Credentials.
fails_with 'may be another cluster' etcdctl --context prodpw --endpoints $dev get name
fails_with 'may be another cluster' etcdctl --context prodpw standby switchover --standby $dev
fails_with 'ETCDCTL_PASSWORD is set' env ETCDCTL_PASSWORD=other etcdctl --context prodpw get name
etcdctl context create balanced --from pki --endpoints https://balancer.test:2379
test "$("${name[@]}" --context balanced --endpoints https://127.0.0.2:2379)" = prod
