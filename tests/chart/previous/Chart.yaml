apiVersion: v2
name: etcd
description: For the adoption tests; Go etcd under the names, selector, paths and Secrets that Bitnami's charts use
version: 0.0.0
