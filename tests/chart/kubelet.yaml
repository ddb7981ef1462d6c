apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication:
  x509: {clientCAFile: /etc/kubernetes/pki/ca.crt}
staticPodPath: /etc/kubernetes/manifests
fileCheckFrequency: 2s
cgroupDriver: cgroupfs
clusterDNS: [10.88.0.1]
clusterDomain: cluster.local
makeIPTablesUtilChains: false
failSwapOn: false
volumePluginDir: "@WORK@/state/plugins"
# The disk is the machine's, however full.
evictionHard: {memory.available: 100Mi}
imageGCHighThresholdPercent: 100
oomScoreAdj: 0
maxOpenFiles: @FILES@
