package main

import (
	"errors"
	"fmt"
	"slices"
)

// roll is a step that restarts three pods, which must not stall writes.
func (r *release) roll(name string, change func()) {
	if stall := r.step(name, 3, change); stall > stallMax {
		fail("%s stalled writes for %v", name, stall)
	}
}

// peerTLS turns peer TLS on in one step, which cannot work. Only Helm can reject that beforehand.
func peerTLS(r *release) {
	r.createCertificate("peer")
	r.start(3)
	if !r.isRendered() {
		before := r.containerIDs(3)
		r.step("peer TLS rejected", 3, func() { expectRejection(r.tryUpgrade(peerTLSValues...), "cannot change") })
		check(r.keepsContainers(before))
		return
	}
	r.breakRollout("peer TLS in one step", peerTLSValues, "peer URL", "http://"+r.host(2), "https://"+r.host(2))
}

// allowedCN names a CN that the peers' certificate does not have.
func allowedCN(r *release) {
	r.createCertificate("peer")
	r.start(3, append(peerTLSValues, "tls.peer.allowedCN=etcd-peer")...)
	r.breakRollout("a wrong allowedCN", []string{"tls.peer.allowedCN=other"}, "peer URL")
}

// breakRollout checks that an upgrade stops at its first pod, which logs the texts, and that a rollback heals it.
func (r *release) breakRollout(name string, values []string, texts ...string) {
	members, others, first := r.memberIDs(), r.containerIDs(2), r.pod(2).Metadata.UID
	r.step(name+", and back", 3, func() {
		r.upgrade(values...)
		await("the new etcd-2 and its explanation", func() error {
			if p := r.pod(2); p.Metadata.UID == first || p.container().ContainerID == "" {
				return errors.New("it has not started")
			}
			return r.hasLogged("etcd-2", texts...)
		})
		// Well above the probes' period and minReadySeconds.
		hold("the rollout stops", 15, func() error { return errors.Join(r.isUnready(2), r.keepsContainers(others)) })
		r.load.awaitWrites()
		r.deployer.rollback(1)
	})
	check(errors.Join(r.hasMembers(members), r.keepsContainers(others)))
}

// keepsContainers returns an error unless the first pods still run these containers.
func (r *release) keepsContainers(before []string) error {
	if now := r.containerIDs(len(before)); !slices.Equal(before, now) {
		return fmt.Errorf("members were restarted: %v, then %v", before, now)
	}
	return nil
}
