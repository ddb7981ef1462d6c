package main

import (
	"fmt"
	"strings"
)

// standby follows a primary of one member, loses it, and is promoted and grown as docs/kubernetes.md says. The primary is a second
// release in the same namespace, so that both can mount the backup's claim.
func standby(r *release) {
	r.create(backupClaim)
	r.kubectl("create", "secret", "generic", "root", "--from-literal=etcd-root-password=s3cret")
	r.password = "s3cret"
	values := "--set=replicas=1,auth.existingSecret=root," + smallRequest + "," + strings.Join(backupValues, ",")
	run("helm", "--namespace", r.namespace, "install", "primary", r.chart, values)
	check(r.tryHelm("install", values, "--set=standby.url=file:///backup/etcd,standby.maxLag=15s", "--wait"))
	etcdctl := func(words ...string) (string, error) {
		return try("", append([]string{"kubectl", "--namespace", r.namespace, "exec", "etcd-0", "--", "etcdctl", "--user=root"}, words...)...)
	}

	r.load = startLoad(r.connect(fmt.Sprintf("primary-etcd-0.primary-etcd-headless.%s.svc.cluster.local:2379", r.namespace)))
	r.load.stop()
	r.kubectl("exec", "primary-etcd-0", "--", "etcdctl", "--user=root", "put", "last", "write")
	await("the last write on the standby", func() error {
		if value, err := etcdctl("get", "last", "--consistency=s", "--print-value-only"); value != "write" {
			return fmt.Errorf("got %q, %v", value, err)
		}
		return nil
	})
	metrics, err := r.get(0, "/metrics")
	check(err)
	if !strings.Contains(metrics, "\noxetcd_standby_lag_seconds ") || strings.Contains(metrics, "\noxetcd_backup_lag_seconds ") {
		fail("the alert rules need a standby to export its own lag, and none of a backup:\n%s", metrics)
	}

	run("helm", "--namespace", r.namespace, "uninstall", "primary")
	expectRejection(r.tryHelm("upgrade", "--reuse-values", "--set=replicas=3"), "a standby is a single member")
	expectRejection(r.tryHelm("upgrade", "--reuse-values", "--set=standby.url=,replicas=3"), "etcd-is-promoted")
	r.kubectl("wait", "pod/etcd-0", "--for=condition=Ready=false", "--timeout=2m")
	_, err = etcdctl("standby", "status")
	check(err)
	_, err = etcdctl("standby", "promote", "--force")
	check(err)
	r.awaitReady(1)
	r.load.start(r.client(3))
	r.verify("promotion", 1)
	r.step("1 to 3", 3, func() { r.upgrade("standby.url=", "replicas=3") })
	expectRejection(r.tryHelm("upgrade", "--reuse-values", "--set=standby.url=file:///backup/etcd,replicas=1"), "cannot become a standby")
}
