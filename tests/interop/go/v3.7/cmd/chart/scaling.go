package main

import (
	"errors"
	"fmt"
	"time"
)

// stallMax is the election timeout, which planned changes must not wait for.
const stallMax = time.Second

// scaling changes the number of pods by upgrades.
func scaling(r *release) {
	r.start(3)
	r.expectAlertMetrics(3)
	r.scaleAround("by upgrade", r.scaleByUpgrade)
	r.step("down and at once up again", 3, func() {
		r.moveLeader(2)
		before := r.pod(2).Metadata.UID
		r.scaleByUpgrade(1)
		await("the deletion of etcd-2", func() error {
			if now := r.pod(2).Metadata; now.UID == before && now.DeletionTimestamp == "" {
				return errors.New("it has not begun")
			}
			return nil
		})
		r.scaleByUpgrade(3)
	})
}

// kubectlScale changes nothing but the StatefulSet, so the ConfigMap goes on naming three pods.
func kubectlScale(r *release) {
	r.start(3)
	r.scaleAround("by kubectl scale", r.scaleByHand)

	members := r.memberIDs()
	r.step("to 0 and back", 3, func() {
		r.scaleByHand(0)
		r.awaitReady(0)
		r.scaleByHand(3)
	})
	check(r.hasMembers(members))
}

// scaleAround goes from 3 to 5, 3, 1 and 3 pods. Each scale-down removes the leader.
func (r *release) scaleAround(how string, set func(int)) {
	from := 3
	for _, to := range []int{5, 3, 1, 3} {
		if to < from {
			r.moveLeader(from - 1)
		}
		r.scaleWith(set, fmt.Sprintf("%d to %d %s", from, to, how), from, to)
		r.expectAlertMetrics(to)
		from = to
	}
}

func (r *release) scale(name string, from, to int) { r.scaleWith(r.scaleByUpgrade, name, from, to) }

// scaleWith changes the number of members, which must neither stall writes nor restart a container.
func (r *release) scaleWith(set func(int), name string, from, to int) {
	before := r.containerIDs(min(from, to))
	if stall := r.step(name, to, func() { set(to) }); stall > stallMax {
		fail("%s stalled writes for %v", name, stall)
	}
	if err := r.keepsContainers(before); err != nil {
		fail("%s: %v", name, err)
	}
	for ordinal, p := range r.pods() {
		if restarts := p.container().RestartCount; ordinal >= from && restarts != 0 {
			fail("the new pod %d was restarted %d times", ordinal, restarts)
		}
	}
}
