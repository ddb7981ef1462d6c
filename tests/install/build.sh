#!/bin/bash
# build.sh REPOSITORY: the README's first commands build a member that serves.
prepare() { BINDIR="$PWD/bin" "$1/build"; }
. "$(dirname "$0")/common.sh"

start bin/etcd
put_and_get bin/etcdctl
stop
bin/etcdutl hashkv default.etcd/member/snap/db >/dev/null
