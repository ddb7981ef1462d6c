# The values of an application that has this chart as its dependency "etcd". CI renders it.
# It has keys of its own there, and keys of Bitnami's chart that agree with this chart's.
global: {imageRegistry: "mirror.example:5000", imagePullSecrets: [first, {name: second}], defaultStorageClass: standard}
etcd:
  enabled: true
  user: application
  prefix: /application
  image: {registry: docker.io, pullSecrets: [second, third]}
  replicaCount: 3
  service: {port: 2379, nodePorts: {clientPort: 31379}}
  auth: {rbac: {create: false}, tls: {enabled: false}}
  persistence: {enabled: true, size: 1.5Gi, storageClass: null, reclaimPolicy: Delete}
  podSecurityContext: {enabled: true}
  terminationGracePeriodSeconds: ""
  autoCompactionMode: revision
  autoCompactionRetention: 10000000
  autoCompaction: {mode: revision, retention: 10000000}
  extraEnvVars: [{name: ETCD_QUOTA_BACKEND_BYTES, value: "4294967296"}]
  quotaBackendBytes: 4294967296
