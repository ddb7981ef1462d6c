package main

import (
	"fmt"
	"slices"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// beatKey is written by a client whose writes the model ignores.
const beatKey = "/heartbeat"

// An observation is what clients see of the members, without doctor's help.
type observation struct {
	health health
	// Why it is not sound.
	reason string
	term   uint64
	// The members that serve linearizable reads.
	servers []*member
	// All members of one cluster serve the same data, and nothing else serves.
	isWhole bool
}

// A view is what one member serves.
type view struct {
	term uint64
	// The cluster ID, the revision, the members, and the keys with their values.
	content string
	members []*pb.Member
}

func (r *run) beat(m *member) error {
	_, err := call(r, r.readTimeout(), m.kv.Put, &pb.PutRequest{Key: []byte(beatKey), Value: []byte(timestamp())})
	return err
}

func (m *member) isSlow() bool { return m.disk.latency.Load() > 0 }

// look returns nil if the member does not serve.
func (r *run) look(m *member) *view {
	keys, err := call(r, r.readTimeout(), m.kv.Range, &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
	if err != nil {
		return nil
	}
	members, err := r.memberList(m)
	if err != nil {
		return nil
	}
	return &view{keys.Header.RaftTerm, fmt.Sprint(keys.Header.ClusterId, keys.Header.Revision, members, keys.Kvs), members}
}

func (r *run) observe() (o observation) {
	views := make([]*view, len(r.members))
	var reading sync.WaitGroup
	for n, m := range r.members {
		reading.Go(func() { views[n] = r.look(m) })
	}
	reading.Wait()
	var first *view
	isEqual := true
	for n, v := range views {
		if v == nil {
			continue
		}
		if o.servers = append(o.servers, r.members[n]); first == nil {
			first, o.term = v, v.term
		}
		isEqual = isEqual && v.content == first.content
	}
	o.isWhole = first != nil && isEqual && len(first.members) == len(o.servers)
	o.health, o.reason = r.healthOf(first, isEqual, o.servers)
	return o
}

func (r *run) healthOf(served *view, isEqual bool, servers []*member) (health, string) {
	if served == nil || !isEqual {
		return broken, fmt.Sprintf("%v serve, with equal data: %t", servers, isEqual)
	}
	result, reason := sound, ""
	for _, m := range r.members {
		at := slices.IndexFunc(served.members, func(entry *pb.Member) bool { return entry.Name == m.name })
		serves := slices.Contains(servers, m)
		switch {
		case !serves && m.supervisor != nil:
			return broken, m.name + " runs and does not serve"
		case m.disk.latency.Load() >= int64(stallLatency):
			return broken, "the disk of " + m.name + " stalls"
		case !serves:
			result, reason = impaired, m.name+" is down"
		case at < 0 || !slices.Contains(served.members[at].PeerURLs, m.peerURL()):
			result, reason = impaired, "the peer URL of "+m.name+" is stale"
		case m.isSlow() || m.isForced || r.isCut:
			result, reason = impaired, m.name+" has a slow disk or --force-new-cluster, or a link is broken"
		}
	}
	return result, reason
}
