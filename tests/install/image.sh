#!/bin/bash
# image.sh FILE: skopeo reads the archive in both formats, and the root that umoci unpacks serves with the image's command.
. "$(dirname "$0")/common.sh"

skopeo --insecure-policy copy --quiet "docker-archive:$1" oci:layout:docker
skopeo --insecure-policy copy --quiet "oci-archive:$1" oci:layout:oci
umoci unpack --image layout:oci bundle
setting() { jq -r ".process.$1" bundle/config.json; }
in_image=(env -i "$(setting 'env[] | select(startswith("PATH="))')" unshare --root=bundle/rootfs --wd="$(setting cwd)")

start "${in_image[@]}" "$(setting 'args[0]')"
put_and_get "${in_image[@]}" etcdctl
stop
"${in_image[@]}" /usr/local/bin/etcdutl hashkv /var/lib/etcd/default.etcd/member/snap/db >/dev/null
grep -q 'BEGIN CERTIFICATE' bundle/rootfs/etc/ssl/certs/ca-certificates.crt
