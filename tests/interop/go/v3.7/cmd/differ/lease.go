package main

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
)

const (
	leaseGrant      method = "etcdserverpb.Lease.LeaseGrant"
	leaseRevoke     method = "etcdserverpb.Lease.LeaseRevoke"
	leaseTimeToLive method = "etcdserverpb.Lease.LeaseTimeToLive"
	leaseLeases     method = "etcdserverpb.Lease.LeaseLeases"

	lockLock   method = "v3lockpb.Lock.Lock"
	lockUnlock method = "v3lockpb.Lock.Unlock"

	electionCampaign method = "v3electionpb.Election.Campaign"
	electionProclaim method = "v3electionpb.Election.Proclaim"
	electionLeader   method = "v3electionpb.Election.Leader"
	electionResign   method = "v3electionpb.Election.Resign"
)

// leases are few, so that they meet keys.
const leases = 4

func (d *dice) lease() int64 { return int64(1 + d.IntN(leases)) }

// leaseWrite grants leases that outlive every script, or are refused.
func (d *dice) leaseWrite() call {
	if d.oneIn(3) {
		return call{leaseRevoke, &pb.LeaseRevokeRequest{ID: d.lease()}}
	}
	ttl := int64(1000 + d.IntN(1000))
	if d.oneIn(20) {
		ttl = []int64{math.MaxInt64, 9_000_000_001, 9_000_000_000}[d.IntN(3)]
	}
	return call{leaseGrant, &pb.LeaseGrantRequest{ID: d.lease(), TTL: ttl}}
}

// seatWrite locks and elects. Every lease has names of its own, so that nobody waits for another one.
func (d *dice) seatWrite() call {
	lease := d.lease()
	name := fmt.Appendf(nil, "seat-%d", lease)
	key := fmt.Appendf(nil, "seat-%d/%x", lease, lease)
	switch d.IntN(5) {
	case 0:
		return call{lockLock, &v3lockpb.LockRequest{Name: name, Lease: lease}}
	case 1:
		return call{lockUnlock, &v3lockpb.UnlockRequest{Key: key}}
	case 2:
		return call{electionCampaign, &v3electionpb.CampaignRequest{Name: name, Lease: lease, Value: d.value()}}
	}
	leader := &v3electionpb.LeaderKey{Name: name, Key: key, Rev: d.revision(), Lease: lease}
	if d.oneIn(2) {
		return call{electionProclaim, &v3electionpb.ProclaimRequest{Leader: leader, Value: d.value()}}
	}
	return call{electionResign, &v3electionpb.ResignRequest{Leader: leader}}
}

// sessionLease returns the lease of a lock or election request, or else 0.
func sessionLease(request any) int64 {
	switch request := request.(type) {
	case *v3lockpb.LockRequest:
		return request.Lease
	case *v3electionpb.CampaignRequest:
		return request.Lease
	case *v3electionpb.ProclaimRequest:
		return request.GetLeader().GetLease()
	case *v3electionpb.ResignRequest:
		return request.GetLeader().GetLease()
	}
	return 0
}

func (d *dice) leaseRead() call {
	switch d.IntN(3) {
	case 0:
		return call{leaseLeases, &pb.LeaseLeasesRequest{}}
	case 1:
		return call{electionLeader, &v3electionpb.LeaderRequest{Name: fmt.Appendf(nil, "seat-%d", d.lease())}}
	default:
		return call{leaseTimeToLive, &pb.LeaseTimeToLiveRequest{ID: d.lease(), Keys: d.oneIn(2)}}
	}
}

// clockSlack is how many seconds apart the two servers may handle one request on a busy machine.
const clockSlack = 10

func isAboutSameTime(a, b int64) bool { return max(a-b, b-a) <= clockSlack }

func normalizeTimeToLive(ours, theirs *pb.LeaseTimeToLiveResponse, state *state) {
	if leaseClock.applies(theirs.GrantedTTL > 0 && ours.TTL != theirs.TTL && isAboutSameTime(ours.TTL, theirs.TTL)) {
		ours.TTL = theirs.TTL
	}
	isUnrenewed := isAboutSameTime(ours.TTL, state.expiries[ours.ID]-time.Now().Unix())
	if sessionRenewal.applies(state.mayBeRenewed[ours.ID] && isUnrenewed && ours.TTL < theirs.TTL) {
		ours.TTL = theirs.TTL
	}
	sortBoth(ours.Keys, theirs.Keys, bytes.Compare)
}

// normalizeLeases sorts two lists by ID, unless their order of expiry differs by more than the clocks explain.
func normalizeLeases(ours, theirs *pb.LeaseLeasesResponse, state *state) {
	expireTogether := func(a, b *pb.LeaseStatus) bool { return isAboutSameTime(state.expiries[a.ID], state.expiries[b.ID]) }
	unrenewed := func(leases []*pb.LeaseStatus) []*pb.LeaseStatus {
		return slices.DeleteFunc(slices.Clone(leases), func(lease *pb.LeaseStatus) bool { return state.mayBeRenewed[lease.ID] })
	}
	if leaseClock.applies(slices.EqualFunc(ours.Leases, theirs.Leases, expireTogether)) ||
		sessionRenewal.applies(slices.EqualFunc(unrenewed(ours.Leases), unrenewed(theirs.Leases), expireTogether)) {
		byID := func(a, b *pb.LeaseStatus) int { return int(a.ID - b.ID) }
		slices.SortFunc(ours.Leases, byID)
		slices.SortFunc(theirs.Leases, byID)
	}
}
