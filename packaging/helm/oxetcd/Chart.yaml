apiVersion: v2
name: oxetcd
description: An etcd cluster that replaces lost members, scales, defragments and backs itself up
type: application
version: 0.6.0
appVersion: 3.7.5-oxetcd.0.6.0
kubeVersion: ">=1.25.0-0"
keywords: [etcd, key-value]
