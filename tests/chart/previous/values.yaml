# The major version of Bitnami's chart. 12 has Go etcd 3.6. 8 has Go etcd 3.5 and no component label.
chart: 12
# Only for chart 8: a pod that stops removes its member.
removeMemberOnContainerTermination: true
password: s3cret
# Labels of the claim template, which Kubernetes cannot change.
claimLabels: {}
# The NetworkPolicy, if any. "open" is allowExternal and allowExternalEgress. "closed" is neither, with extraIngress and
# extraEgress. "ingress" does not cover egress.
policy: ""
# The closed policy recognizes the members by these too.
podLabels: {}
nodeSelector: {}
