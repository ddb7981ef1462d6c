package main

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

func (r *release) status(ordinal int) *clientv3.StatusResponse {
	var status *clientv3.StatusResponse
	await("a status", func() (err error) {
		ctx, cancel := timeout(5)
		defer cancel()
		status, err = r.load.client.Status(ctx, r.endpoint(ordinal))
		return err
	})
	return status
}

func (r *release) leader() int {
	leader := 0
	await("a leader", func() error {
		for leader = range len(r.pods()) {
			if status := r.status(leader); status.Leader == status.Header.MemberId {
				return nil
			}
		}
		return errors.New("no pod leads")
	})
	return leader
}

func (r *release) moveLeader(ordinal int) {
	id := r.status(ordinal).Header.MemberId
	await("the leadership of "+podName(ordinal), func() error {
		client := r.connect(r.endpoint(r.leader()))
		defer client.Close()
		ctx, cancel := timeout(10)
		defer cancel()
		_, err := client.MoveLeader(ctx, id)
		return err
	})
	r.load.awaitWrites()
}

// memberIDs returns them in ascending order.
func (r *release) memberIDs() []uint64 {
	var ids []uint64
	await("the member list", func() error {
		ctx, cancel := timeout(5)
		defer cancel()
		list, err := r.load.client.MemberList(ctx)
		if err != nil {
			return err
		}
		for _, member := range list.Members {
			ids = append(ids, member.ID)
		}
		return nil
	})
	slices.Sort(ids)
	return ids
}

func (r *release) hasMembers(ids []uint64) error {
	if now := r.memberIDs(); !slices.Equal(now, ids) {
		return fmt.Errorf("the members were %x, and are %x", ids, now)
	}
	return nil
}

// step runs change under writes, and checks the cluster of count members that it leaves. It returns the longest write stall.
func (r *release) step(name string, count int, change func()) time.Duration {
	r.load.resetStall()
	change()
	r.awaitReady(count)
	return r.verify(name, count)
}

// verify checks that count pods are the voters of one cluster, the same as before, and that each has every acknowledged write.
func (r *release) verify(name string, count int) time.Duration {
	r.load.awaitWrites()
	stall, failed := r.load.resetStall()
	var revision int64
	var acknowledged int
	await("the check of the writes", func() (err error) {
		revision, acknowledged, err = r.load.verify()
		return err
	})
	await("the member list and the hashes after "+strconv.Quote(name), func() error { return r.compareMembers(count, revision) })
	say("%s: %d members with equal hashes have all %d acknowledged writes; %d failed, longest stall %.2f s",
		name, count, acknowledged, failed, stall.Seconds())
	return stall
}

func (r *release) compareMembers(count int, revision int64) error {
	ctx, cancel := timeout(20)
	defer cancel()
	for ordinal := range count {
		id := r.status(ordinal).Header.ClusterId
		if r.clusterID == 0 {
			r.clusterID = id
		}
		if id != r.clusterID {
			fail("%s is in cluster %x instead of %x", podName(ordinal), id, r.clusterID)
		}
	}
	list, err := r.load.client.MemberList(ctx)
	if err != nil {
		return err
	}
	var names, pods []string
	for ordinal, member := range list.Members {
		if len(list.Members) != count || member.IsLearner {
			return fmt.Errorf("not %d voters: %v", count, list.Members)
		}
		names, pods = append(names, member.Name), append(pods, podName(ordinal))
	}
	if slices.Sort(names); !slices.Equal(names, pods) {
		return fmt.Errorf("the voters are %v", names)
	}
	hashes := map[uint32]bool{}
	for ordinal := range count {
		hash, err := r.load.client.HashKV(ctx, r.endpoint(ordinal), revision)
		if err != nil {
			return err
		}
		hashes[hash.Hash] = true
	}
	if len(hashes) != 1 {
		fail("the hashes at revision %d differ: %v", revision, hashes)
	}
	return nil
}
