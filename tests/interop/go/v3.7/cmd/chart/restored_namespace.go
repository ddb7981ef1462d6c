package main

import (
	"errors"
	"strings"
)

// restoredNamespace applies the objects of a release to another namespace without rendering them again, as Velero does.
func restoredNamespace(r *release) {
	r.start(3)
	members, containers := r.memberIDs(), r.containerIDs(3)
	manifests := r.deployer.(*rendered).current().manifests
	restore := func(suffix, manifests string) *release {
		drill := newRelease(r.namespace+suffix, true)
		manifests = strings.ReplaceAll(manifests, `namespace: "`+r.namespace+`"`, `namespace: "`+drill.namespace+`"`)
		check(drill.deployer.(*rendered).apply(rendering{manifests: manifests}))
		return drill
	}
	r.step("two restored namespaces", 3, func() {
		drill := restore("-drill", manifests)
		// As chart 0.4.0 renders the flags.
		old := restore("-old", strings.ReplaceAll(manifests, "$(POD_NAMESPACE)", r.namespace))
		old.expectNoService()
		await("the explanation", func() error { return old.hasLogged("etcd-0", "belongs to a pod in another namespace") })

		// The ConfigMap does not name the fourth pod.
		drill.scaleByHand(4)
		drill.awaitReady(4)
		drill.load = startLoad(drill.client(4))
		drill.verify("a cluster of its own", 4)
		drill.load.stop()
		if drill.clusterID == r.clusterID {
			fail("the drill has joined the original")
		}
	})
	check(errors.Join(r.hasMembers(members), r.keepsContainers(containers)))
}
