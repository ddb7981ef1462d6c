//! Values for `helm template --set`, and what the chart must make of them.

/// Values that the chart must reject, each with a part of its error.
pub const REJECTED: &[(&str, &str)] = &[
    ("replicas=0", "replicas"),
    ("auth.turningOff=true", "set auth.turningOff=false too"),
    ("auth.existingSecret=root,extraArgs={--root-password-file=}", "would override auth.existingSecret"),
    ("audit.enabled=true,audit.level=reads", "level"),
    ("audit.enabled=true,audit.path=/var/log/audit.log", "is not on a volume"),
    ("replicaCount=5", "replicaCount"),
    ("tls.client.enabled=true", "needs tls.client.existingSecret"),
    ("tls.peer.existingSecret=peer", "set tls.peer.enabled=true"),
    ("backup.url=file:///var/backup", "is not on a volume"),
    ("backup.url=bucket/prefix", "url"),
    ("restore.toRevision=7", "set restore.url"),
    ("recovery.survivor=etcd-3", "must be the name of a pod"),
    ("standby.url=s3://bucket", "set replicas=1"),
    ("replicas=1,standby.url=bucket/prefix", "url"),
    ("replicas=1,standby.url=file:///var/backup", "is not on a volume"),
    ("replicas=1,standby.url=s3://bucket,restore.url=s3://bucket", "clear restore.url or standby.url"),
    ("replicas=1,standby.url=s3://bucket,recovery.survivor=etcd-0", "clear recovery.survivor"),
    ("restore.url=s3://old,restore.identitySecret=age,backup.url=s3://new", "set backup.recipients"),
    ("image.tags=1", "has no value image.tags"),
    ("auth.rbac.create=true", "has no value auth.rbac"),
    ("metrics.prometheusRule.enable=true", "has no value metrics.prometheusRule.enable"),
    ("extraEnv[0].name=ETCD_DATA_DIR,extraEnv[0].value=/data", "remove ETCD_DATA_DIR from extraEnv"),
    ("extraArgs={--log-level=warn},extraEnv[0].name=ETCD_LOG_LEVEL", "remove one"),
    ("extraEnv[0].name=POD_NAME,extraEnv[0].value=other", "the chart sets POD_NAME"),
    (
        "networkPolicy.enabled=false,networkPolicy.egress[0].ports[0].port=443",
        "set networkPolicy.enabled=true",
    ),
    ("networkPolicy.enabled=true,networkPolicy.egress=all", "^none$"),
    // Kubernetes may drop the unknown field, and the empty rule would allow everything.
    ("networkPolicy.enabled=true,networkPolicy.egress[0].port=443", "'to', 'ports'"),
];

/// The same for a subchart, on top of `tests/chart/parent.yaml`.
pub const REJECTED_IN_PARENT: &[(&str, &str)] = &[
    ("etcd.replicaCount=5", "give it and replicas the same value"),
    ("etcd.auth.rbac.create=true", "set auth.existingSecret"),
    ("etcd.auth.client.secureTransport=true", "set tls.client.enabled"),
    ("etcd.autoCompactionRetention=5m", "set autoCompaction.retention=5m"),
    ("etcd.quotaBackendBytes=1000000", "move ETCD_QUOTA_BACKEND_BYTES to extraEnv"),
    ("etcd.disasterRecovery.enabled=true", "set backup.url"),
    ("etcd.networkPolicy.extraIngress[0].ports[0].port=80", "set networkPolicy.ingress"),
    ("etcd.persistence.enabled=false", "always uses volume claims"),
    ("etcd.service.port=4001", "set it to 2379"),
    ("etcd.image.repository=bitnamilegacy/etcd", "is Go etcd"),
    ("etcd.image.tag=3.5.18-r1", "is Go etcd"),
    ("etcd.existingConfigmap=mine", "existingConfigmap: this chart has no such setting"),
    ("etcd.tls.client.enable=true", "enable"),
];

/// Values, the texts that the manifests must have, and those that they must not have.
pub struct Rendered {
    pub values: &'static str,
    pub has: &'static [&'static str],
    pub lacks: &'static [&'static str],
}

const STATEFUL_SET: &str = "{name: ETCD_STATEFUL_SET, value: \"etcd\"}";

pub const RENDERED: &[Rendered] = &[
    Rendered {
        values: "audit.enabled=true,audit.level=all,audit.excludePrefixes={/a/,/b/}",
        has: &["--audit-log=stdout", "--audit-level=all", "--audit-exclude-prefixes=/a/,/b/"],
        lacks: &["--audit-exclude-users"],
    },
    Rendered { values: "audit=null", has: &[], lacks: &["--audit"] },
    // What `--reuse-values` makes of a release of chart 0.3.0.
    Rendered {
        values: "rbac=null,terminationGracePeriodSeconds=null,legacySelector=null,service.extraSpec=null,scaleDownHook.enabled=true",
        has: &[
            STATEFUL_SET,
            "resourceNames: [\"etcd\"]\n    verbs: [get]\n",
            "\nkind: RoleBinding\n",
            "terminationGracePeriodSeconds: 180",
            "mountPath: /var/run/secrets/kubernetes.io/serviceaccount,",
            "  ETCD_INITIAL_CLUSTER: ",
        ],
        lacks: &["kind: Job"],
    },
    Rendered {
        values: "rbac.create=false",
        has: &[STATEFUL_SET, "serviceAccountToken"],
        lacks: &["kind: Role"],
    },
    Rendered {
        values: "extraVolumeMounts[0].name=own,extraVolumeMounts[0].mountPath=/run/secrets/kubernetes.io/serviceaccount/",
        has: &[
            "ETCD_STATEFUL_SET_TOKEN_DIR, value: \"/etc/etcd/stateful-set\"",
            "mountPath: /etc/etcd/stateful-set,",
        ],
        lacks: &["/var/run/secrets"],
    },
    Rendered {
        values: "extraEnv[0].name=ETCD_QUOTA_BACKEND_BYTES,extraEnv[0].valueFrom.configMapKeyRef.key=quota",
        has: &["ETCD_QUOTA_BACKEND_BYTES"],
        lacks: &["--quota-backend-bytes"],
    },
    Rendered {
        values: "extraEnv[0].name=ETCD_STATEFUL_SET,extraEnv[0].value=other",
        has: &["value: other"],
        lacks: &[STATEFUL_SET],
    },
    Rendered {
        values: "extraArgs={--initial-cluster=a=http://a:2380,--stateful-set=etcd}",
        has: &["--initial-cluster=a", "--stateful-set=etcd"],
        lacks: &["ETCD_INITIAL_CLUSTER", "ETCD_STATEFUL_SET"],
    },
    Rendered { values: "extraArgs={--auto-rejoin=false}", has: &[], lacks: &["ETCD_STATEFUL_SET"] },
    Rendered { values: "extraArgs={--config-file=/etcd.yaml}", has: &[], lacks: &["ETCD_STATEFUL_SET"] },
    Rendered {
        values: "extraEnv[0].name=ETCD_CONFIG_FILE,extraEnv[0].value=/etcd.yaml",
        has: &[],
        lacks: &["ETCD_STATEFUL_SET"],
    },
    Rendered {
        values: "extraEnv[0].name=POD_NAME,extraEnv[0].valueFrom.fieldRef.fieldPath=metadata.labels['statefulset.kubernetes.io/pod-name']",
        has: &[STATEFUL_SET, "{fieldPath: metadata.name}"],
        lacks: &["metadata.labels"],
    },
    Rendered {
        values: "extraEnv[0].name=POD_NAMESPACE,extraEnv[0].value=other",
        has: &["name: CHART_POD_NAMESPACE\n", "etcd-headless.$(CHART_POD_NAMESPACE).svc", "value: other"],
        lacks: &["$(POD_NAMESPACE)"],
    },
    // Other charts give these global values other types.
    Rendered { values: "global.imagePullSecrets=x", has: &[], lacks: &["imagePullSecrets"] },
    Rendered {
        values: "global.imagePullSecrets.name=x,global.imageRegistry.name=x,global.storageClass.name=x,global.defaultStorageClass.name=x",
        has: &["image: \"localhost/oxetcd:"],
        lacks: &["imagePullSecrets", "storageClassName"],
    },
    Rendered {
        values: "restore.url=file:///backup/snap.db,backup.existingClaim=snapshots",
        has: &["ETCD_INITIAL_RESTORE_URL: \"file:///backup/snap.db\"", "mountPath: /backup"],
        lacks: &["--backup-url", "BUMP_REVISION", "TAKE_OVER"],
    },
    Rendered {
        values: "restore.url=s3://bucket,restore.takeOverOnce=monday,restore.bumpRevision=0",
        has: &[
            "ETCD_INITIAL_RESTORE_TAKE_OVER_ONCE: \"monday\"",
            "ETCD_INITIAL_RESTORE_BUMP_REVISION: \"0\"",
        ],
        lacks: &[],
    },
    Rendered {
        values: "global.imageRegistry=mirror,image.repository=team/oxetcd,global.storageClass=a,global.defaultStorageClass=b",
        has: &["image: \"mirror/team/oxetcd:", "storageClassName: \"a\""],
        lacks: &[],
    },
    Rendered {
        values: "global.storageClass=a,persistence.storageClass=-",
        has: &["storageClassName: \"\""],
        lacks: &[],
    },
];

pub const RENDERED_IN_PARENT: &[Rendered] = &[
    Rendered {
        values: "etcd.enabled=true",
        has: &[
            "image: \"mirror.example:5000/oxetcd:",
            "- name: \"first\"\n        - name: \"second\"\n        - name: \"third\"\n",
            "storageClassName: \"standard\"",
            "storage: \"1.5Gi\"",
            "terminationGracePeriodSeconds: 180",
        ],
        lacks: &["\"enabled\""],
    },
    Rendered { values: "etcd.enabled=false", has: &[], lacks: &["kind:"] },
    // A retagged oxetcd image, without the keys that show a Bitnami release.
    Rendered {
        values: "etcd.image.repository=coreos/etcd,etcd.image.tag=3.7.5,etcd.image.registry=null,etcd.replicaCount=null,\
                 etcd.auth.rbac=null,etcd.persistence.enabled=null,etcd.autoCompactionMode=null,etcd.extraEnvVars=null",
        has: &["/coreos/etcd:3.7.5"],
        lacks: &[],
    },
];
