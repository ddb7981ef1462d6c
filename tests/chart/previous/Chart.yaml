apiVersion: v2
name: etcd
description: For the adoption test; Go etcd under the names, selector, paths and Secrets that Bitnami's chart 12 uses
version: 0.0.0
