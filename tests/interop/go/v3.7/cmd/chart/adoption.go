package main

import "strings"

// adoption upgrades a release of Go etcd that is laid out like Bitnami's to this chart, and rolls it back.
func adoption(r *release) {
	run("helm", "--namespace", r.namespace, "install", "etcd", *root+"/tests/chart/previous", "--set=password=s3cret")
	r.awaitReady(3)
	client := r.client(3)
	ctx, cancel := timeout(30)
	defer cancel()
	_, err := client.UserAdd(ctx, "root", "s3cret")
	check(err)
	_, err = client.UserGrantRole(ctx, "root", "root")
	check(err)
	_, err = client.AuthEnable(ctx)
	check(err)
	check(client.Close())
	r.password = "s3cret"
	r.load = startLoad(r.client(3))
	r.verify("Go etcd", 3)

	expectRejection(r.tryHelm("upgrade", "--reset-values"), "holdClusterVersion", "auth.existingSecret", "auth.jwt", "retention=0")
	r.step("adoption", 3, func() {
		check(r.tryHelm("upgrade", "--reset-values", "--set-string=holdClusterVersion=3.6",
			"--set=autoCompaction.retention=0,auth.existingSecret=etcd,auth.jwt.existingSecret=etcd-jwt-token"))
	})
	r.expectVersion("3.7.")
	r.step("a deleted volume", 3, func() { r.wipe(2) })
	r.step("rollback", 3, func() { run("helm", "--namespace", r.namespace, "rollback", "etcd", "1") })
	r.expectVersion("3.6.5")
}

func (r *release) expectVersion(prefix string) {
	for ordinal := range 3 {
		if version := r.status(ordinal).Version; !strings.HasPrefix(version, prefix) {
			fail("member %d runs %s instead of %s", ordinal, version, prefix)
		}
	}
}
