package main

// founding wipes pod 0 of a release whose ConfigMap names only that pod. It must not found a second cluster.
func founding(r *release) {
	r.start(1)
	r.step("1 to 3 by kubectl scale", 3, func() { r.scaleByHand(3) })
	r.step("pod 0 wiped", 3, func() { r.wipe(0) })
	r.step("pod 0 wiped while the others are Pending", 3, r.wipeAmongPending)

	r.load.stop()
	r.uninstall()
	r.kubectl("delete", "pvc", "--all")
	r.clusterID = 0
	r.start(1, "rbac.create=false")
	r.step("1 to 3 by kubectl scale, without the API", 3, func() { r.scaleByHand(3) })
	r.step("pod 0 wiped, without the API", 3, func() { r.wipe(0) })
}

// wipeAmongPending leaves pod 0 no sibling that has a name in DNS.
func (r *release) wipeAmongPending() {
	schedule := r.keepPending(1, 2)
	r.kubectl("delete", "pod", "etcd-1", "etcd-2")
	r.wipe(0)
	before := r.load.count()
	r.awaitMetrics(0, `oxetcd_member_waiting{to="bootstrap"} 1`, "etcd_server_has_leader 0")
	hold("the empty pod waits", 10, func() error { return r.isUnready(0) })
	for _, ordinal := range []int{1, 2} {
		if phase := r.pod(ordinal).Status.Phase; phase != "Pending" {
			fail("%s is %q instead of Pending", podName(ordinal), phase)
		}
	}
	r.load.expectNoneSince(before)
	schedule()
}
