#!/bin/bash
# node.sh DIRECTORY COMMAND...: runs COMMAND on a one-node Kubernetes, in namespaces and cgroups that end with it.
#
# DIRECTORY has bin/ with the programs, cni/ with the network plugins, and oxetcd.tar; logs and data are added to it.
# The control plane stores its state in kubeadm's static pod, with Go etcd. There is no route to the outside, and no
# kube-proxy: of the Services' addresses, only that of the API server works.
#
# A pod's name can lead to another pod: DNS answers are cached for 30 s, and ipam.sh gives each new pod an address that
# another has just freed. log/addresses.log lists who had which.
set -euo pipefail
here=$(dirname "$(realpath "$0")")
work=$(realpath "$1")
shift
export PATH="$work/bin:$PATH"
address=10.88.0.1
# The Service `kubernetes`. It is in the pods' subnet, so they need no route to it.
api_service=10.88.255.1

# shellcheck source=cgroups.sh
. "$here/cgroups.sh"

if [ -z "${NODE_CGROUPS:-}" ]; then
    [ "$(id -u)" = 0 ] || { echo "a kubelet needs root" >&2 && exit 1; }
    NODE_CGROUPS=$(cgroup_parents | sed "s|\$|/oxetcd-node-$$|")
    [ -n "$NODE_CGROUPS" ] || { echo "a kubelet needs cgroups in /sys/fs/cgroup" >&2 && exit 1; }
    export NODE_CGROUPS
    # shellcheck disable=SC2317 # called by the trap
    remove_cgroups() {
        [ -z "${node:-}" ] || kill -KILL "$node" 2>/dev/null || true
        while read -r _ group; do
            for _ in $(seq 100); do
                [ -d "$group" ] || break
                find "$group" -depth -type d -exec rmdir {} + 2>/dev/null || sleep 0.1
            done
        done <<<"$NODE_CGROUPS"
    }
    trap remove_cgroups EXIT
    enter_cgroups unshare --net --mount --pid --uts --ipc --fork --kill-child --mount-proc "$0" "$work" "$@" <&0 &
    node=$!
    wait "$node"
    exit
fi

cd "$work"
trap 'echo "node.sh:$LINENO failed; the logs are in $work/log" >&2' ERR
rm -rf state log
mkdir -p state/{lib,etc,etc.work,volumes} log

isolate() {
    mount -t sysfs none /sys
    mount_cgroups
    mount -t tmpfs none /run
    mount --bind state/lib /var/lib
    mount --bind log /var/log
    mount -t overlay none -o "lowerdir=/etc,upperdir=$work/state/etc,workdir=$work/state/etc.work" /etc
    # The kubelet writes these, and they belong to the whole machine.
    for name in vm/{overcommit_memory,panic_on_oom} kernel/{panic,panic_on_oops,keys/root_maxkeys,keys/root_maxbytes}; do
        [ -e "/proc/sys/$name" ] || continue
        cat "/proc/sys/$name" >"/run/${name//\//.}"
        mount --bind "/run/${name//\//.}" "/proc/sys/$name"
    done
    mount --make-rshared /
    hostname node
    ip link set lo up
    ip link add pods type bridge
    ip link set pods address 02:00:00:00:00:01 up
    ip address add "$address/16" dev pods
    ip address add "$api_service/32" dev pods
    rm -f /etc/resolv.conf /etc/hosts
    echo "nameserver $address" >/etc/resolv.conf
    printf '127.0.0.1 localhost\n%s node\n' "$address" >/etc/hosts
    unset {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY
}

# These compete with the pods and the writers, and a busy control plane must not look like a write stall.
daemon() { nice -n 5 "$@" >"log/$1.log" 2>&1 </dev/null & }

await() {
    for _ in $(seq 360); do
        if "$@" >log/await.log 2>&1; then return; fi
        sleep 0.5
    done
    cat log/await.log >&2
    false
}

# import_image NAME:TAG PATH=FILE...: makes an image of these files, which runs the first.
import_image() {
    local image=state/image digest entry
    rm -rf $image
    for entry in "${@:2}"; do install -D "${entry#*=}" "$image/files${entry%%=*}"; done
    tar -cf $image/layer.tar -C $image/files .
    digest=$(sha256sum $image/layer.tar | cut -c-64)
    cat >$image/config.json <<END
{"architecture": "$(dpkg --print-architecture)", "os": "linux", "rootfs": {"type": "layers", "diff_ids": ["sha256:$digest"]},
 "config": {"Env": ["PATH=/usr/local/bin"], "Cmd": ["${2%%=*}"]}}
END
    echo "[{\"Config\": \"config.json\", \"RepoTags\": [\"$1\"], \"Layers\": [\"layer.tar\"]}]" >$image/manifest.json
    tar -c -C $image config.json layer.tar manifest.json | ctr -n k8s.io images import - >/dev/null
}

start_containerd() {
    mkdir -p /etc/containerd /etc/cni/net.d /run/cni-plugins
    ln -s "$work"/cni/{bridge,loopback} "$here/ipam.sh" /run/cni-plugins/
    cp "$here/containerd.toml" /etc/containerd/config.toml
    cp "$here/network.conflist" /etc/cni/net.d/
    daemon containerd
    await ctr version
    cc -static -Os -o state/pause "$here/pause.c"
    import_image localhost/pause:1 /pause=state/pause
    import_image localhost/etcd:3.6.5-0 /usr/local/bin/etcd=bin/go-etcd
    import_image localhost/etcd:3.5.0-previous /start.sh="$here/previous/start.sh" /bin/sh=bin/busybox \
        /opt/bitnami/scripts/etcd/prestop.sh="$here/previous/prestop.sh" \
        /usr/local/bin/etcd=bin/go-etcd-3.5 /usr/local/bin/etcdctl=bin/go-etcdctl-3.5
    mapfile -t libraries < <(ldd bin/previous-etcd | grep -o '/[^ ]*' | sed 's/.*/&=&/')
    import_image localhost/oxetcd:previous /usr/local/bin/etcd=bin/previous-etcd "${libraries[@]}"
    ctr -n k8s.io images import oxetcd.tar >/dev/null
}

start_control_plane() {
    sed "s|@WORK@|$work|; s|@VERSION@|$(kubeadm version -o short)|" "$here/kubeadm.yaml" >/etc/kubeadm.yaml
    for phase in "certs all" "kubeconfig all" "etcd local" "control-plane all"; do
        # shellcheck disable=SC2086 # two words
        kubeadm init phase $phase --config /etc/kubeadm.yaml >>log/kubeadm.log 2>&1
    done
    mv /etc/kubernetes/manifests/kube-*.yaml state/
    sed "s|@WORK@|$work|; s|@FILES@|$(ulimit -Hn)|" "$here/kubelet.yaml" >/etc/kubelet.yaml
    daemon kubelet --config=/etc/kubelet.yaml --kubeconfig=/etc/kubernetes/kubelet.conf --node-ip=$address
    await bash -c "exec 3<>/dev/tcp/127.0.0.1/2379"
    for program in kube-apiserver kube-controller-manager kube-scheduler; do
        mapfile -t flags < <(sed -n 's/^ *- --/--/p' "state/$program.yaml")
        daemon $program "${flags[@]}"
        await kubectl get --raw /readyz
    done
    # The API server's certificate has this group, and needs its rights for `kubectl exec` and `logs`.
    kubectl create clusterrolebinding admins --clusterrole=cluster-admin --group=kubeadm:cluster-admins >/dev/null
    cat >/etc/Corefile <<END
. {
    bind $address
    kubernetes cluster.local in-addr.arpa {
        kubeconfig $KUBECONFIG
        ttl 30
    }
    cache 30
    loadbalance
}
END
    daemon coredns -conf /etc/Corefile
    daemon socat "TCP-LISTEN:443,bind=$api_service,fork,reuseaddr,backlog=128" "TCP:$address:6443"
    # On the node's loopback, for the scenarios, which poll too often to start kubectl each time.
    daemon kubectl proxy --port=8001
}

add_volumes() {
    echo '{apiVersion: storage.k8s.io/v1, kind: StorageClass, provisioner: kubernetes.io/no-provisioner,
      metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}}'
    for number in $(seq 200); do
        mkdir "state/volumes/$number"
        echo "---
{apiVersion: v1, kind: PersistentVolume, metadata: {name: v$number}, spec: {storageClassName: local, capacity: {storage: 8Gi},
 accessModes: [ReadWriteOnce, ReadWriteMany], local: {path: $work/state/volumes/$number}, nodeAffinity: {required:
 {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}}}"
    done
}

export KUBECONFIG=/etc/kubernetes/super-admin.conf KUBECACHEDIR=/run/kubectl HELM_CACHE_HOME=/run/helm HELM_CONFIG_HOME=/run/helm
echo "node: starting Kubernetes" >&2
isolate
start_containerd
start_control_plane
{ echo ---; add_volumes; } | kubectl create -f - >/dev/null
await kubectl wait --for=condition=Ready node/node --timeout=1s
await kubectl get serviceaccount default
await kubectl --server=http://127.0.0.1:8001 get --raw /readyz
trap - ERR
# Not `exec`: this shell is PID 1, and reaps the orphans of the containers.
"$@"
exit
