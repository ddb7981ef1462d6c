# The values.yaml of chart 0.4.0, without its comments. It must keep rendering.
replicas: 3
image:
  repository: localhost/oxetcd
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []
fullnameOverride: ""
nameOverride: ""
clusterDomain: cluster.local
legacySelector: false
persistence:
  size: 8Gi
  storageClass: ""
autoCompaction:
  mode: periodic
  retention: 1h
quotaBackendBytes: 2147483648
holdClusterVersion: ""
extraArgs: []
auth:
  existingSecret: ""
  passwordKey: etcd-root-password
  turningOff: false
  jwt:
    existingSecret: ""
    key: jwt-token.pem
    signMethod: RS256
    ttl: 10m
tls:
  client:
    enabled: false
    existingSecret: ""
    files: {cert: tls.crt, key: tls.key, ca: ca.crt}
    requireClientCertificate: false
  peer:
    enabled: false
    existingSecret: ""
    files: {cert: tls.crt, key: tls.key, ca: ca.crt}
    allowedCN: ""
    auto: false
  certManager:
    issuerRef: {}
    dnsNames: []
backup:
  url: ""
  credentialsSecret: ""
  existingClaim: ""
  retention: 168h
  maxLag: 5s
  recipients: []
restore:
  url: ""
  toTime: ""
  toRevision: 0
  timeline: ""
  identitySecret: ""
  bumpRevision: 1000000000
standby:
  url: ""
  identitySecret: ""
  maxLag: 30s
recovery:
  survivor: ""
rbac:
  create: true
terminationGracePeriodSeconds: 180
service:
  type: ClusterIP
  annotations: {}
  extraSpec: {}
networkPolicy:
  enabled: false
  clientsFrom: [{podSelector: {}}]
  metricsFrom: [{namespaceSelector: {}}]
metrics:
  serviceMonitor:
    enabled: false
    interval: 30s
    labels: {}
  prometheusRule:
    enabled: false
    labels: {}
  dashboard:
    enabled: false
    labels: {grafana_dashboard: "1"}
antiAffinity: soft
affinity: {}
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
priorityClassName: ""
podDisruptionBudget:
  enabled: true
resources:
  requests: {cpu: 100m, memory: 256Mi}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1001
  runAsGroup: 1001
  fsGroup: 1001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
serviceAccount:
  annotations: {}
podLabels: {}
podAnnotations: {}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
