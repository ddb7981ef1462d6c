package main

import (
	"context"
	"fmt"
	"syscall"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// No lease expires during a run.
const leaseTTLSeconds = 86_400

// A step is a part of a workload. It begins once the previous one has all its responses.
type step interface {
	fmt.Stringer
	run(ctx context.Context, c *cluster) error
}

type election struct{}

func (election) String() string { return "wait for the first leader" }

func (election) run(ctx context.Context, c *cluster) error {
	_, err := c.awaitLeader(ctx)
	return err
}

type leaseGrant struct{ id int64 }

func (s leaseGrant) String() string { return fmt.Sprint("grant lease ", s.id) }

func (s leaseGrant) run(ctx context.Context, c *cluster) error {
	m := c.pick(int(s.id))
	_, err := m.leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: s.id, TTL: leaseTTLSeconds})
	return m.blame("lease grant", err)
}

type leaseRevocation struct{ id int64 }

func (s leaseRevocation) String() string { return fmt.Sprint("revoke lease ", s.id) }

func (s leaseRevocation) run(ctx context.Context, c *cluster) error {
	m := c.pick(int(s.id))
	_, err := m.leases.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: s.id})
	return m.blame("lease revocation", err)
}

type prefixDeletion struct{ prefix string }

func (s prefixDeletion) String() string { return "delete " + s.prefix }

func (s prefixDeletion) run(ctx context.Context, c *cluster) error {
	m := c.pick(0)
	_, err := m.kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte(s.prefix), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(s.prefix))})
	return m.blame("range deletion", err)
}

// A defragmentation is of all members, so that their pages are filled alike whichever of them sends a snapshot later.
type defragmentation struct{}

func (defragmentation) String() string { return "defragment each member" }

func (defragmentation) run(ctx context.Context, c *cluster) error {
	for _, m := range c.running() {
		if _, err := m.maintenance.Defragment(ctx, &pb.DefragmentRequest{}); err != nil {
			return m.blame("defragmentation", err)
		}
	}
	return nil
}

type departure struct{ isLeader, isKilled bool }

func (s departure) String() string {
	return either(s.isKilled, "kill ", "stop ") + either(s.isLeader, "the leader", "a follower")
}

func (s departure) run(ctx context.Context, c *cluster) error {
	leader, err := c.awaitLeader(ctx)
	if err != nil {
		return err
	}
	c.departed = either(s.isLeader, leader, c.after(leader))
	if err := c.departed.stop(ctx, either(s.isKilled, syscall.SIGKILL, syscall.SIGTERM)); err != nil {
		return err
	}
	_, err = c.awaitLeader(ctx)
	return err
}

type comeback struct{}

func (comeback) String() string { return "restart the absent member" }

func (comeback) run(ctx context.Context, c *cluster) error {
	if err := c.departed.start(); err != nil {
		return err
	}
	_, err := c.awaitLeader(ctx)
	return err
}

func either[T any](condition bool, yes, no T) T {
	if condition {
		return yes
	}
	return no
}
