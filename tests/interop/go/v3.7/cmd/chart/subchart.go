package main

import "os"

const parentChart = `{apiVersion: v2, name: application, version: 1.0.0,
  dependencies: [{name: oxetcd, alias: etcd, version: "*", condition: etcd.enabled}]}`

// The variables are also flags of the chart, and Kubernetes stores the size as 1536Mi.
const parentValues = `
global: {imageRegistry: localhost, storageClass: local, imagePullSecrets: [registry], ofTheParent: true}
etcd:
  enabled: true
  image: {repository: oxetcd}
  persistence: {size: 1.5Gi}
  extraEnv:
    - {name: ETCD_QUOTA_BACKEND_BYTES, value: "123456789"}
    - {name: ETCD_AUTO_COMPACTION_MODE, value: revision}
    - {name: ETCD_AUTO_COMPACTION_RETENTION, value: "1000000"}
`

// subchart deploys the chart as the dependency of an application's.
func subchart(r *release) {
	r.chart, r.valuePrefix = temporaryDirectory(), "etcd."
	check(os.WriteFile(r.chart+"/Chart.yaml", []byte("---\n"+parentChart), 0o644))
	check(os.WriteFile(r.chart+"/values.yaml", []byte(parentValues), 0o644))
	check(os.Mkdir(r.chart+"/charts", 0o755))
	run("cp", "--recursive", "--dereference", currentChart(), r.chart+"/charts/oxetcd")
	r.start(3)
	r.step("an upgrade that restarts the pods", 3, func() { r.upgrade("podAnnotations.restarted=once") })
	for ordinal := range 3 {
		if quota := r.status(ordinal).DbSizeQuota; quota != 123456789 {
			fail("%s has a quota of %d, not that of extraEnv", podName(ordinal), quota)
		}
	}
	const want = "1536Mi local registry"
	if got := r.kubectl("get", "statefulset", "etcd", "-o", "jsonpath={..storage} {..storageClassName} {..imagePullSecrets[*].name}"); got != want {
		fail("size, class and pull secret are %q instead of %q", got, want)
	}
}
