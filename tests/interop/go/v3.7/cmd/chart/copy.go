package main

import (
	"errors"
	"fmt"
)

// volumeCopy starts a copy of the volumes in a second namespace, as a restore of volume snapshots does. The copy's member list
// has the peer URLs of the original.
func volumeCopy(r *release) {
	r.start(3)
	members, containers := r.memberIDs(), r.containerIDs(3)
	clone := newRelease(r.namespace+"-copy", r.isRendered())
	for ordinal := range 3 {
		r.task(ordinal, "pause")
		r.copyVolume(ordinal, clone)
		r.task(ordinal, "resume")
		r.load.awaitWrites()
	}
	r.step("a copy alongside the original", 3, func() {
		clone.install()
		clone.expectNoService()
		for ordinal := range 3 {
			await("the copy's explanation", func() error { return clone.hasLogged(podName(ordinal), "is a copy") })
		}
	})
	check(errors.Join(r.hasMembers(members), r.keepsContainers(containers)))

	// New volumes, because the first copy may have recorded what it found.
	clone.uninstall()
	clone.kubectl("delete", "pvc", "--all")
	r.step("a copy while the original is scaled to 0", 3, func() {
		r.scaleByHand(0)
		r.awaitReady(0)
		for ordinal := range 3 {
			r.copyVolume(ordinal, clone)
		}
		clone.install()
		clone.expectNoService()
		r.scaleByHand(3)
	})
	clone.expectNoService()
	check(r.hasMembers(members))
}

func (r *release) copyVolume(ordinal int, to *release) {
	to.create(fmt.Sprintf(`{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data-%s},
  spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 8Gi}}}}`, podName(ordinal)))
	run("cp", "--archive", r.volumePath(ordinal)+"/.", to.volumePath(ordinal))
}

// volumePath returns the directory of a pod's volume on the node.
func (r *release) volumePath(ordinal int) string {
	var claim struct{ Spec struct{ VolumeName string } }
	await("a volume", func() error {
		if r.read("api/v1", "persistentvolumeclaims/data-"+podName(ordinal), &claim); claim.Spec.VolumeName == "" {
			return errors.New("the claim is not bound")
		}
		return nil
	})
	return r.kubectl("get", "pv", claim.Spec.VolumeName, "-o", "jsonpath={.spec.local.path}")
}

// expectNoService checks that all three pods start, and that none becomes ready.
func (r *release) expectNoService() {
	for ordinal := range 3 {
		await("the start of the copy's "+podName(ordinal), func() error {
			if r.pod(ordinal).container().ContainerID == "" {
				return errors.New("it has no container")
			}
			return nil
		})
	}
	hold("the copy does not become ready", 12, func() error { return errors.Join(r.isUnready(0), r.isUnready(1), r.isUnready(2)) })
}
