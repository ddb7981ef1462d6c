apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: 10.88.0.1}
nodeRegistration: {name: node, criSocket: "unix:///run/containerd/containerd.sock"}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: "@VERSION@"
networking: {serviceSubnet: 10.88.255.0/24}
etcd:
  local: {imageRepository: localhost}
# Without an election, these two outlive the restart of a sole etcd member.
controllerManager:
  extraArgs:
    - {name: leader-elect, value: "false"}
    - {name: flex-volume-plugin-dir, value: "@WORK@/state/plugins"}
    # Claims that are created together compete for one volume, and the loser waits this long.
    - {name: pvclaimbinder-sync-period, value: 2s}
scheduler:
  extraArgs:
    - {name: leader-elect, value: "false"}
