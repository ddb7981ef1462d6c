#!/bin/bash
# tarball.sh FILE: the binaries serve, also in an empty root with name lookups. RUNNER may name qemu-user.
. "$(dirname "$0")/common.sh"
runner=${RUNNER:-env}

(cd "$(dirname "$1")" && sha256sum --check --quiet SHA256SUMS)
tar -xzf "$1" --strip-components=1
grep -q '^aws-lc-sys v' THIRD-PARTY-LICENSES.txt
start "$runner" ./etcd --enable-pprof
put_and_get "$runner" ./etcdctl
"$runner" ./etcdctl snapshot save backup.db >/dev/null 2>&1
"$runner" ./etcdutl snapshot restore backup.db --data-dir restored 2>/dev/null
if [ "$runner" != env ]; then
    stop
    exit
fi

# Profiles have function names once the symbols are next to the binary.
tar -xzf "${1%.tar.gz}.symbols.tgz" --strip-components=1
curl -sf localhost:2379/debug/pprof/goroutine | gunzip >profile
grep -q 'tokio::' profile
stop

mkdir root
cp etcd etcdctl etcdutl root
start chroot root /etcd --auto-tls --listen-client-urls https://localhost:2379 --advertise-client-urls https://localhost:2379
put_and_get chroot root /etcdctl --endpoints https://localhost:2379 --insecure-skip-tls-verify
stop
chroot root /etcdutl defrag --data-dir default.etcd 2>/dev/null

mkdir root/etc
echo '127.0.0.1 from-hosts' >root/etc/hosts
printf 'nameserver 127.0.0.1\nsearch site.test\n' >root/etc/resolv.conf
dnsmasq --conf-file=/dev/null --pid-file --no-resolv --no-hosts --listen-address=127.0.0.1 --bind-interfaces --local=/#/ \
    --host-record=from-dns.site.test,127.0.0.1 --srv-host=_etcd-server._tcp.site.test,from-dns.site.test,2380
start chroot root /etcd --name m1 --discovery-srv site.test --initial-advertise-peer-urls http://from-hosts:2380
put_and_get chroot root /etcdctl --endpoints from-hosts:2379
put_and_get chroot root /etcdctl --endpoints from-dns:2379
stop
