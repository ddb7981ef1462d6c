#!/bin/bash
# cargo.sh REPOSITORY: `cargo install --git` of its HEAD gives three programs that serve. Takes a full release build.
prepare() { cargo install --locked --git "file://$1" oxetcd --root .; }
. "$(dirname "$0")/common.sh"

start bin/etcd
put_and_get bin/etcdctl
stop
bin/etcdutl hashkv default.etcd/member/snap/db >/dev/null
