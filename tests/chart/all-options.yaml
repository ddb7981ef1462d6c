# Every option that adds an object or a flag. CI renders the chart with it.
replicas: 5
fullnameOverride: etcd
holdClusterVersion: "3.6"
image: {pullSecrets: [registry]}
persistence: {size: 20Gi, storageClass: fast}
autoCompaction: {mode: revision, retention: 10000000}
quotaBackendBytes: 8589934592
rules:
  prefixes: {"/registry/*/*/": {bytes: 10%, keys: 2000000, history: 1.5GiB}, /team/: {kubernetes: true}}
  clients: {"*": {requests-per-second: 500, bytes-per-second: 5MB}, "user:old": {blocked: true}}
extraArgs: ["--log-level=warn"]
auth: {existingSecret: root, jwt: {existingSecret: jwt}}
tls:
  client: {enabled: true, requireClientCertificate: true}
  peer: {enabled: true}
  certManager: {issuerRef: {name: ca, kind: Issuer}, dnsNames: [etcd.example.com]}
backup: {url: "s3://bucket/etcd?region=eu-west-1", credentialsSecret: s3, existingClaim: backup, recipients: [age1a, age1b]}
restore: {url: "file:///backup/old", toRevision: 12000000, timeline: 2, identitySecret: age}
recovery: {survivor: etcd-4}
service: {annotations: {a: b}, extraSpec: {sessionAffinity: ClientIP}}
rbac: {create: true}
terminationGracePeriodSeconds: 600
legacySelector: true
global: {imageRegistry: registry.example, imagePullSecrets: [{name: global}], storageClass: slow}
networkPolicy: {enabled: true, ingress: [{ports: [{port: 2379}]}], egress: [{ports: [{port: 443}]}]}
metrics:
  serviceMonitor: {enabled: true, labels: {release: prometheus}}
  prometheusRule: {enabled: true}
  dashboard: {enabled: true}
antiAffinity: hard
nodeSelector: {disk: ssd}
tolerations: [{key: dedicated, operator: Exists}]
priorityClassName: high
serviceAccount: {annotations: {a: b}}
podLabels: {team: platform}
podAnnotations: {a: b}
extraEnv: [{name: TZ, value: UTC}]
extraVolumes: [{name: extra, emptyDir: {}}]
extraVolumeMounts: [{name: extra, mountPath: /extra}]
