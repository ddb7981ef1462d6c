package main

import (
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"oxetcd.test/launcher"
)

func (r *run) status(m *member) (*pb.StatusResponse, error) {
	return call(r, r.readTimeout(), m.maintenance.Status, &pb.StatusRequest{})
}

// lead moves the leadership to the member. It gives up without failing the run: oxetcd may move it away from a slow disk.
func (r *run) lead(target *member) {
	if !r.does("move the leadership to %v", target) {
		return
	}
	err := r.retry(r.timeout/2, func() error {
		wanted, err := r.status(target)
		if err != nil || wanted.Leader == wanted.Header.MemberId {
			return err
		}
		leader, err := launcher.Leader(r.up(target), func(m *member) (launcher.Status, error) {
			status, err := r.status(m)
			return launcher.Status{ID: status.GetHeader().GetMemberId(), Leader: status.GetLeader()}, err
		})
		if err == nil {
			_, err = call(r, probeTimeout, leader.maintenance.MoveLeader, &pb.MoveLeaderRequest{TargetID: wanted.Header.MemberId})
		}
		return err
	})
	if err != nil {
		r.does("the leadership did not move: %v", err)
	}
}

// cast gives the step's member its role, and returns it. With a broken link the middle member stays the leader.
func (r *run) cast(s step) *member {
	switch {
	case r.middle != nil:
	case s.isLeader:
		r.lead(r.members[s.member])
	default:
		r.lead(r.members[s.other])
	}
	return r.members[s.member]
}

// contact is the member that the operator asks to change the membership of another.
func (r *run) contact(s step) *member {
	if r.middle != nil {
		return r.middle
	}
	return r.members[s.other]
}

func (r *run) memberList(through *member) ([]*pb.Member, error) {
	list, err := call(r, r.readTimeout(), through.cluster.MemberList, &pb.MemberListRequest{Linearizable: true})
	return list.GetMembers(), err
}

// lookUp returns nil if the cluster has no member with the peer URL of `m`.
func (r *run) lookUp(through, m *member) (*pb.Member, error) {
	list, err := r.memberList(through)
	for _, entry := range list {
		if slices.Contains(entry.PeerURLs, m.peerURL()) {
			return entry, nil
		}
	}
	return nil, err
}

func (r *run) remove(through, m *member) {
	r.must("remove "+m.name, func() error {
		entry, err := r.lookUp(through, m)
		if entry != nil {
			_, err = call(r, requestTimeout, through.cluster.MemberRemove, &pb.MemberRemoveRequest{ID: entry.ID})
		}
		return err
	})
}

// join adds an empty member as a learner, starts it and promotes it. With --auto-rejoin, it may take these steps itself.
func (r *run) join(through, m *member, peers []*member) {
	r.must("add "+m.name, func() error {
		entry, err := r.lookUp(through, m)
		if entry == nil && err == nil {
			_, err = call(r, requestTimeout, through.cluster.MemberAdd, &pb.MemberAddRequest{PeerURLs: []string{m.peerURL()}, IsLearner: true})
		}
		return err
	})
	m.peers, m.isExisting = peers, true
	r.start(m)
	r.must("promote "+m.name, func() error {
		if _, err := r.status(m); err != nil {
			return outage{m, err}
		}
		entry, err := r.lookUp(through, m)
		switch {
		case entry == nil:
			return fmt.Errorf("not in the member list; error %v", err)
		case entry.IsLearner:
			_, err = call(r, requestTimeout, through.cluster.MemberPromote, &pb.MemberPromoteRequest{ID: entry.ID})
		}
		return err
	})
}

// growFrom waits for a sole member, and adds the others, which are stopped.
func (r *run) growFrom(first *member) {
	r.awaitServing(first)
	peers := []*member{first}
	for _, m := range r.up(first) {
		peers = append(peers, m)
		r.empty(m)
		r.join(first, m, peers)
	}
}
