# Packs the static binaries that `cargo xtask dist` has staged.
%global debug_package %{nil}
%global __os_install_post %{nil}
%global _build_id_links none
%global _buildhost oxetcd
%global _binary_payload w2.xzdio
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1

Name: oxetcd
Version: %{oxetcd_version}
Release: 1
Summary: Distributed key-value store, a drop-in replacement for etcd
License: Apache-2.0
AutoReqProv: no
Provides: etcd
Conflicts: etcd
Requires(pre): /usr/sbin/useradd

%description
oxetcd implements the flags, API, data directory and peer protocol of etcd
in Rust. This package has etcd, etcdctl, etcdutl and a systemd unit.

%install
cp -a %{staged}/. %{buildroot}

%pre
getent group etcd >/dev/null || groupadd --system etcd
getent passwd etcd >/dev/null || useradd --system --gid etcd --home-dir /var/lib/etcd --shell /sbin/nologin etcd

%post
# The directory is not in the package, so that no removal touches it.
[ -e /var/lib/etcd ] || install -d -o etcd -g etcd -m 700 /var/lib/etcd
if [ "$1" = 1 ] && [ -n "$(ls -A /var/lib/etcd)" ]; then
    echo "oxetcd: /var/lib/etcd has data. The first start can raise the cluster version, which ends rollback to Go etcd."
    echo "  1. Check the data:  etcdutl preflight --data-dir /var/lib/etcd/default.etcd"
    echo "  2. Coming from 3.4, 3.5 or 3.6, set ETCD_HOLD_CLUSTER_VERSION in /etc/etcd/etcd.conf."
    echo "  3. Start it:        systemctl enable --now etcd"
elif [ "$1" = 1 ]; then
    echo "oxetcd: start it with: systemctl enable --now etcd"
fi
[ ! -d /run/systemd/system ] || systemctl daemon-reload || true

%preun
[ "$1" != 0 ] || [ ! -d /run/systemd/system ] || systemctl disable --now etcd.service || true

%postun
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload || true
    [ "$1" = 0 ] || systemctl try-restart etcd.service || true
fi

%files
%defattr(-,root,root)
/usr/bin/*
/usr/lib/systemd/system/etcd.service
%dir /etc/etcd
%config(noreplace) /etc/etcd/etcd.conf
%doc /usr/share/doc/oxetcd
/usr/share/man/man1/*
/usr/share/bash-completion/completions/*
/usr/share/fish/vendor_completions.d/*
/usr/share/zsh/site-functions/*
