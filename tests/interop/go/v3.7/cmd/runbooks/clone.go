package main

import (
	"fmt"
	"slices"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

const (
	// Enough for the copies to exit, restart and try to rejoin.
	cloneDuration = 5 * time.Second
	// A membership change needs 5 s of stable connections first.
	drainDuration = 12 * time.Second
)

// clone starts copies of the volumes, which still name the original's peer URLs, and then drains one member of the original.
func (r *run) clone(s step) {
	r.unmix()
	drained, contact := r.members[s.member], r.contact(s)
	var before []string
	r.must("list the members", func() (err error) {
		before, err = r.describeMembers(contact)
		return err
	})
	copies := r.provisionCopies()
	r.awaitServing(r.up()...)
	r.lead(contact)
	r.start(copies...)
	r.watchOriginal(cloneDuration, contact, before, copies)
	if r.down == nil {
		r.stop(s.signal(), drained)
		r.watchOriginal(drainDuration, contact, before, copies)
		r.start(drained)
	}
	r.stop(syscall.SIGKILL, copies...)
	r.must("compare the members", func() error { return r.compareMembers(contact, before) })
}

func (r *run) provisionCopies() (copies []*member) {
	for _, original := range r.up() {
		if !r.isGoing() {
			return nil
		}
		m, err := r.addMember(original.name, fmt.Sprintf("%s-copy-%d", original.name, r.outcome.step+1))
		if err != nil {
			r.abort(err)
			return nil
		}
		r.copyVolume(original, m.volume)
		copies = append(copies, m)
		// A Go copy acts as the member whose ID it has, with a result that depends on timing. It needs a firewall.
		if r.lineup[current].isGo {
			for _, peer := range r.members {
				r.abort(m.host.dropPackets(peer.address))
			}
		}
	}
	for _, m := range copies {
		m.peers = copies
	}
	return copies
}

// watchOriginal writes to the copies. The model does not have that key, so a read of the original would show it.
func (r *run) watchOriginal(duration time.Duration, contact *member, before []string, copies []*member) {
	r.does("write to %v for %v", copies, duration)
	for end := time.Now().Add(duration); time.Now().Before(end) && r.isGoing(); time.Sleep(electionTimeout) {
		for _, m := range copies {
			_, _ = call(r, electionTimeout/2, m.kv.Put, &pb.PutRequest{Key: []byte("/written-to-a-clone"), Value: []byte(m.name)})
		}
		_ = r.compareMembers(contact, before)
		_ = r.read(contact, electionTimeout)
	}
}

func (r *run) compareMembers(contact *member, before []string) error {
	now, err := r.describeMembers(contact)
	if err == nil && !slices.Equal(now, before) {
		r.violate(fmt.Errorf("a clone changed the original's members from %q to %q", before, now))
	}
	return err
}

func (r *run) describeMembers(contact *member) (members []string, err error) {
	list, err := r.memberList(contact)
	for _, m := range list {
		members = append(members, fmt.Sprintf("%s %x %v %v learner=%t", m.Name, m.ID, m.PeerURLs, m.ClientURLs, m.IsLearner))
	}
	slices.Sort(members)
	return members, err
}
