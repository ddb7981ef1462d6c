#!/bin/bash
# deb.sh FILE: installs the package into an overlay of this Debian system: fresh, then over Debian's etcd-server, and back.
prepare() { apt-get download -qq -o APT::Sandbox::User=root etcd-server etcd-client; }
. "$(dirname "$0")/common.sh"
. "$(dirname "$0")/system.sh"
cp "$1" oxetcd.deb

run_dpkg() { inside sh -c "cd /run && dpkg --no-triggers --force-confold --path-include='*' $*" >dpkg.log 2>&1 || { cat dpkg.log; false; }; }
is_enabled() { [ -L "$root/etc/systemd/system/multi-user.target.wants/etcd.service" ]; }

new_system fresh deb
run_dpkg -i oxetcd.deb
is_enabled
inside systemd-analyze verify --man=no /lib/systemd/system/etcd.service
start_unit
put_and_get inside /usr/bin/etcdctl
stop
zgrep -q 'SNAPSHOT RESTORE' "$root/usr/share/man/man1/etcdutl.1.gz"
for program in etcd etcdctl etcdutl; do
    inside bash -c ". /usr/share/bash-completion/completions/$program && complete -p $program" >/dev/null
done
record_systemd
run_dpkg -i oxetcd.deb
was_called 'try-restart etcd.service'
grep -q 'etcd.service is not running' dpkg.log
run_dpkg --remove oxetcd
was_called 'stop etcd.service'
run_dpkg -i oxetcd.deb
was_called 'start etcd.service'
run_dpkg --purge oxetcd
[ ! -e "$root/usr/bin/etcd" ]
[ "$(inside stat -c %U /var/lib/etcd/default/member/snap/db)" = etcd ]

new_system takeover deb
run_dpkg -i 'etcd-*.deb'
printf 'ETCD_LISTEN_CLIENT_URLS=http://localhost:4001\nETCD_ADVERTISE_CLIENT_URLS=http://localhost:4001\n' >>"$root/etc/default/etcd"
export ETCDCTL_ENDPOINTS=localhost:4001
start_unit
inside /usr/bin/etcdctl put written-by go >/dev/null
stop
run_dpkg -i oxetcd.deb
grep -q 'was not started' dpkg.log
run_dpkg --purge etcd-server etcd-client
is_enabled
inside /usr/bin/etcdutl preflight --data-dir /var/lib/etcd/default >preflight.log
sed -n 's/.*ETCD_HOLD_CLUSTER_VERSION=/ETCD_HOLD_CLUSTER_VERSION=/p' preflight.log >>"$root/etc/default/etcd"
start_unit
grep -q oxetcd-version etcd.log
[ "$(inside /usr/bin/etcdctl get written-by --print-value-only)" = go ]
put_and_get inside /usr/bin/etcdctl
stop

run_dpkg --remove oxetcd
run_dpkg -i 'etcd-*.deb'
run_dpkg --purge oxetcd
is_enabled
start_unit
[ -n "$(inside /usr/bin/etcdctl get greeting)" ]
stop
