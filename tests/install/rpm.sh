#!/bin/bash
# rpm.sh FILE: installs, reinstalls and erases the RPM with Debian's rpm, in an overlay of this system.
. "$(dirname "$0")/common.sh"
. "$(dirname "$0")/system.sh"
cp "$1" oxetcd.rpm

# rpm's database does not know Debian's packages.
run_rpm() { inside rpm --nodeps "$@" >rpm.log 2>&1 || { cat rpm.log; false; }; }

new_system fresh rpm
run_rpm --install /run/oxetcd.rpm
grep -q 'start it with' rpm.log
inside systemd-analyze verify --man=no /lib/systemd/system/etcd.service
start_unit
put_and_get inside /usr/bin/etcdctl
stop

record_systemd
echo ETCD_LOG_LEVEL=info >>"$root/etc/etcd/etcd.conf"
run_rpm --reinstall /run/oxetcd.rpm
was_called 'try-restart etcd.service'
grep -q ETCD_LOG_LEVEL "$root/etc/etcd/etcd.conf"
run_rpm --erase oxetcd
was_called 'disable --now etcd.service'
[ ! -e "$root/usr/bin/etcd" ]

run_rpm --install /run/oxetcd.rpm
grep -q 'has data' rpm.log
start_unit
[ -n "$(inside /usr/bin/etcdctl get greeting)" ]
stop
