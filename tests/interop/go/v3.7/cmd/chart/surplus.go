package main

import "strings"

// surplus scales from 5 to 3 pods while the surplus members cannot leave by themselves.
func surplus(r *release) {
	// A pod that cannot read the StatefulSet uses up its grace period.
	r.start(5, "terminationGracePeriodSeconds=45")
	r.moveLeader(4)
	r.step("surplus pods force-deleted", 3, func() {
		r.scaleByUpgrade(3)
		r.kubectl("delete", "pod", "etcd-3", "etcd-4", "--force", "--grace-period=0", "--ignore-not-found")
	})

	r.step("3 to 5", 5, func() { r.scaleByUpgrade(5) })
	r.moveLeader(4)
	r.step("surplus pods killed", 3, func() {
		// Stopped first, so that they never learn of the scale-down.
		r.task(3, "kill", "--signal=STOP")
		r.task(4, "kill", "--signal=STOP")
		r.scaleByUpgrade(3)
		r.task(3, "kill", "--signal=KILL")
		r.task(4, "kill", "--signal=KILL")
	})

	r.step("3 to 5 again", 5, func() { r.scaleByUpgrade(5) })
	r.step("5 to 3 while the API is unreachable", 3, r.shrinkWithoutAPI)
	r.expectAlertMetrics(3)
}

func (r *release) shrinkWithoutAPI() {
	members := r.memberIDs()
	reconnect := r.cutAPI()
	for ordinal := range 5 {
		if metrics := r.awaitMetrics(ordinal, "oxetcd_stateful_set_readable 0"); strings.Contains(metrics, "\noxetcd_stateful_set_replicas ") {
			fail("%s exports the replicas of a StatefulSet that it cannot read", podName(ordinal))
		}
	}
	r.scaleByUpgrade(3)
	r.awaitReady(3)
	hold("no member is removed", 10, func() error { return r.hasMembers(members) })
	r.awaitMetrics(0, "oxetcd_cluster_voters 5")
	r.load.awaitWrites()
	reconnect()
}
