# The major version of Bitnami's chart. 12 has Go etcd 3.6. 8 has Go etcd 3.5 and no component label.
chart: 12
# Only for chart 8: a pod that stops removes its member.
removeMemberOnContainerTermination: true
password: s3cret
# Labels of the claim template, which Kubernetes cannot change.
claimLabels: {}
