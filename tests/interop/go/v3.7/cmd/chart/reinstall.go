package main

import (
	"fmt"
	"strings"
)

// reinstall installs fewer pods on the volumes of an uninstalled release.
func reinstall(r *release) {
	r.start(5)
	r.step("5 uninstalled, 3 installed", 3, func() {
		r.uninstall()
		r.install("replicas=3")
	})

	members := r.memberIDs()
	r.step("3 uninstalled, 1 installed, and scaled to 3", 3, func() {
		r.uninstall()
		before := r.load.count()
		r.install("replicas=1")
		const remedy = "scale the StatefulSet to at least 2"
		await("the explanation of etcd-0", func() error {
			if text, err := r.get(0, "/readyz"); !strings.Contains(text, remedy) {
				return fmt.Errorf("/readyz: %q, %v", text, err)
			}
			return r.hasLogged("etcd-0", remedy)
		})
		r.awaitMetrics(0, "oxetcd_cluster_voters 3", "oxetcd_stateful_set_replicas 1")
		hold("one pod of three voters waits", 10, func() error { return r.isUnready(0) })
		r.load.expectNoneSince(before)
		r.scaleByUpgrade(3)
	})
	check(r.hasMembers(members))
	r.step("3 to 1", 1, func() { r.scaleByUpgrade(1) })
}
