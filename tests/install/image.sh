#!/bin/bash
# image.sh FILE: skopeo reads the archive in both formats, and the root that umoci unpacks serves with the image's command.
. "$(dirname "$0")/common.sh"

skopeo --insecure-policy copy --quiet "docker-archive:$1" oci:layout:docker
tags=$(tar -xOf "$1" index.json | jq -r '.manifests[].annotations["org.opencontainers.image.ref.name"]')
for tag in $tags; do skopeo --insecure-policy copy --quiet "oci-archive:$1:$tag" oci:layout:oci; done
umoci unpack --image layout:oci bundle
setting() { jq -r ".process.$1" bundle/config.json; }
in_image=(env -i "$(setting 'env[] | select(startswith("PATH="))')" unshare --root=bundle/rootfs --wd="$(setting cwd)")

start "${in_image[@]}" "$(setting 'args[0]')"
put_and_get "${in_image[@]}" etcdctl
stop
"${in_image[@]}" /usr/local/bin/etcdutl hashkv /var/lib/etcd/default.etcd/member/snap/db >/dev/null
etcd_version=$("${in_image[@]}" etcd --version | sed -n 's/^etcd Version: //p')
grep -q "^$etcd_version-oxetcd\." <<<"$tags"

rm -r bundle/rootfs/var/lib/etcd/default.etcd
start "${in_image[@]}" --setuid=12345 --setgid=12345 etcd
put_and_get "${in_image[@]}" --setuid=12345 --setgid=12345 etcdctl
stop
[ "$(stat -c %u:%a bundle/rootfs/var/lib/etcd/default.etcd)" = 12345:700 ]
grep -q 'BEGIN CERTIFICATE' bundle/rootfs/etc/ssl/certs/ca-certificates.crt
