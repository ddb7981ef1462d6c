package main

import (
	"fmt"
	"strings"
)

// firstSync imitates Argo CD, which runs every hook first, also in the first sync. The Secrets come last, as they do from
// External Secrets or cert-manager.
func firstSync(r *release) {
	r.install(append(clientTLSValues, "auth.existingSecret=root")...)
	if manifests := r.deployer.(*rendered).current().manifests; strings.Contains(manifests, "/hook") {
		fail("the chart renders a hook, which would wait for the Secrets:\n%s", manifests)
	}
	await("pods that wait for their Secrets", func() error {
		if events := r.kubectl("get", "events", "--field-selector=reason=FailedMount"); !containsAll(events, []string{"etcd-0", "etcd-1", "etcd-2"}) {
			return fmt.Errorf("the events are %q", events)
		}
		return nil
	})
	r.tls, r.password = r.createCertificate("client"), "s3cret"
	r.kubectl("create", "secret", "generic", "root", "--from-literal=etcd-root-password=s3cret")
	r.awaitReady(3)
	r.load = startLoad(r.client(3))
	r.verify("first sync", 3)
	_, err := try("", "kubectl", "--namespace", r.namespace, "exec", "etcd-0", "--", "etcdctl", "put", "k", "v")
	expectRejection(err, "user name is empty")
	r.step("a sync to 1 pod", 1, func() { r.scaleByUpgrade(1) })
}
