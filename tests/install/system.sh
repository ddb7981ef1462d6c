# shellcheck shell=bash
# Sourced by the tests of packages: an overlay of this Debian system, in which systemd does not run.
# The unit's command is started with the unit's user and environment.

# new_system DIRECTORY EXTENSION: makes one, with the packages of that kind in its /run.
new_system() {
    root=$1/root
    mkdir "$1"
    mount -t tmpfs none "$1"
    mkdir "$1"/{upper,work,root}
    mount -t overlay none -o "lowerdir=/,upperdir=$1/upper,workdir=$1/work" "$root"
    mount --rbind /dev "$root/dev"
    mount -t proc none "$root/proc"
    mount -t tmpfs none "$root/run"
    printf '#!/bin/sh\nexit 101\n' >"$root/usr/sbin/policy-rc.d"
    chmod +x "$root/usr/sbin/policy-rc.d"
    cp ./*."$2" "$root/run"
}
inside() { chroot "$root" "$@"; }
unit() { sed -n "s/%H/host/; s/%p/etcd/; s/^$1=//p" "$root/lib/systemd/system/etcd.service" | tr '\n' ' '; }
start_unit() {
    rm -f "$root/run/notify"
    socat -u "UNIX-RECVFROM:$root/run/notify,mode=666" - >notified &
    until [ -e "$root/run/notify" ]; do sleep 0.05; done
    start chroot --userspec="$(unit User | xargs)" "$root" sh -ac \
        "NOTIFY_SOCKET=/run/notify $(unit Environment); cd /var/lib/etcd; . $(unit EnvironmentFile | tr -d -); exec $(unit ExecStart)"
    timeout 30 sh -c 'until grep -q READY=1 notified; do sleep 0.05; done'
}

# Makes the package's scripts believe in a running systemd, whose commands only write their arguments to /run/calls.
record_systemd() {
    mkdir -p "$root/run/systemd/system"
    for program in systemctl deb-systemd-invoke; do
        # shellcheck disable=SC2016 # expanded by the script
        printf '#!/bin/sh\necho "$*" >>/run/calls\n' >"$root/usr/bin/$program"
    done
}
# was_called WORDS: whether that command was given since the last check.
was_called() { grep -qx -- "$1" "$root/run/calls" && rm "$root/run/calls"; }
