# The options of a standby, which all-options.yaml cannot have. CI renders the chart with it.
replicas: 1
standby: {url: "s3://bucket/etcd?region=eu-west-1", identitySecret: age, maxLag: 1m}
backup: {url: "s3://bucket/etcd?region=eu-west-1", credentialsSecret: s3, recipients: [age1a]}
auth: {existingSecret: root}
