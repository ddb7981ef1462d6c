# values.schema.json checks these values. docs/kubernetes.md describes how to install and operate the chart.

# global.imageRegistry, global.imagePullSecrets, global.storageClass and global.defaultStorageClass are used too.

# Pods. The members follow their number, however it is changed. An odd number tolerates the most failures.
replicas: 3

image:
  repository: localhost/oxetcd
  # By default the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

# The name of the StatefulSet. By default the release's, with "-etcd" appended unless it contains "etcd".
fullnameOverride: ""
# Replaces "etcd" in that name and in the labels.
nameOverride: ""
clusterDomain: cluster.local
# The selector of Bitnami's chart 8, without app.kubernetes.io/component. Only rendered manifests need it: Helm looks it up.
legacySelector: false

# Kubernetes rejects changes of these after the installation.
persistence:
  size: 8Gi
  # By default the global one, or else the cluster's. "-" turns dynamic provisioning off.
  storageClass: ""

# How much history is kept. "0" leaves compaction to a client, such as kube-apiserver.
autoCompaction:
  mode: periodic
  retention: 1h
quotaBackendBytes: 2147483648
# Quotas by prefix and limits by client; see docs/sharing.md. A change restarts no member, and arrives within about a minute.
rules:
  # /team-a/: {bytes: 100MB, keys: 100000, history: 200MB}
  prefixes: {}
  # user:team-a: {requests-per-second: 500, bytes-per-second: 5MB}
  clients: {}
# The minor version of Go etcd to which a rollback must stay possible, in quotes: "3.6". "none" ends that.
holdClusterVersion: ""
# Further flags of etcd. They override the chart's.
extraArgs: []

audit:
  # One JSON line per request; see docs/security.md.
  enabled: false
  # "all" adds reads and watches.
  level: writes
  # stdout, for the cluster's log collector, or a file on a volume of extraVolumeMounts. A shared volume needs $(POD_NAME) in the path.
  path: stdout
  # Successful requests for these key prefixes, or by these users, get no line. With both lists, both must match.
  excludePrefixes: []
  excludeUsers: []

auth:
  # A Secret with root's password. Setting it enables auth.
  existingSecret: ""
  passwordKey: etcd-root-password
  # The first step of turning auth off: members no longer enable it when they start.
  turningOff: false
  jwt:
    # A Secret with a private key, for JWTs instead of simple tokens.
    existingSecret: ""
    key: jwt-token.pem
    signMethod: RS256
    ttl: 10m

# Each certificate comes from its existingSecret, or else from cert-manager.
tls:
  client:
    enabled: false
    existingSecret: ""
    files: {cert: tls.crt, key: tls.key, ca: ca.crt}
    requireClientCertificate: false
  # After the installation, it can be turned on or off only while there is one replica.
  peer:
    enabled: false
    existingSecret: ""
    files: {cert: tls.crt, key: tls.key, ca: ca.crt}
    # The CN that peers must have, if their CA also signs other certificates. With cert-manager the chart sets it.
    allowedCN: ""
    # Self-signed certificates, which encrypt but do not authenticate.
    auto: false
  certManager:
    # For example {name: my-ca, kind: Issuer}. The issuer must provide ca.crt.
    issuerRef: {}
    # Further names in the client certificate.
    dnsNames: []

backup:
  # s3://, gs:// or az:// URL, or file:///backup with existingClaim.
  url: ""
  # A Secret whose keys become environment variables, such as AWS_ACCESS_KEY_ID. A restore and a standby use it too.
  credentialsSecret: ""
  # A ReadWriteMany claim, mounted at /backup.
  existingClaim: ""
  retention: 168h
  maxLag: 5s
  # age public keys.
  recipients: []

# Used only if no member has data.
restore:
  # A backup.url, or a snapshot file such as s3://bucket/snap.db or file:///backup/snap.db.
  url: ""
  # By default the newest state.
  toTime: ""
  toRevision: 0
  timeline: ""
  # A Secret with an age private key under "identity".
  identitySecret: ""
  # Makes the restored cluster the owner of that backup. Each name works once, so give a new one, such as today's date.
  takeOverOnce: ""
  # Makes watchers list again. By default it skips all earlier revisions; 0 keeps the revision.
  bumpRevision: ""

# One read-only pod that follows another cluster's backup until it is promoted. It needs replicas: 1.
standby:
  # The primary's backup.url. Clear it after the promotion.
  url: ""
  # A Secret with an age private key under "identity".
  identitySecret: ""
  # The pod is unready while it lags more. 0s sets no limit.
  maxLag: 30s

recovery:
  # The pod that continues alone after a quorum has lost its volumes.
  survivor: ""

rbac:
  # A Role to read this one StatefulSet. Without that right, a scale-down removes no member.
  create: true
# A surplus member waits for its removal before it exits, and the last upload of a backup may be slow.
terminationGracePeriodSeconds: 180

service:
  type: ClusterIP
  annotations: {}
  # Further fields of the clients' Service, such as loadBalancerSourceRanges. They override the chart's.
  extraSpec: {}

# It opens the peer port only to the members.
networkPolicy:
  # Unless you set it, a new release gets a policy, and an upgrade changes nothing. That policy admits all clients if they must
  # authenticate, by auth or mTLS, and clientsFrom is unchanged.
  enabled: null
  # NetworkPolicyPeers. By default the pods of this namespace are clients, and every pod may read the metrics.
  clientsFrom: [{podSelector: {}}]
  metricsFrom: [{namespaceSelector: {}}]
  # Further ingress rules. [{ports: [{port: 2379}]}] admits clients from anywhere.
  ingress: []
  # Egress rules, to which the chart adds the members and port 53. They must allow the Kubernetes API and the backup's bucket.
  # [{}] allows everything. Without rules the policy does not cover egress; to return to that, set "none".
  egress: []

metrics:
  serviceMonitor:
    enabled: false
    interval: 30s
    labels: {}
  prometheusRule:
    enabled: false
    labels: {}
  # A ConfigMap for Grafana's sidecar.
  dashboard:
    enabled: false
    labels: {grafana_dashboard: "1"}

# "soft" prefers separate nodes, "hard" requires them. `affinity` replaces both.
antiAffinity: soft
affinity: {}
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
priorityClassName: ""
podDisruptionBudget:
  enabled: true

# The memory budget follows a memory limit.
resources:
  requests: {cpu: 100m, memory: 256Mi}

# On OpenShift, set the three IDs to null.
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
  # For a workload identity of the backup.
  annotations: {}
podLabels: {}
podAnnotations: {}
# An ETCD_* variable replaces the chart's flag of that name.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
