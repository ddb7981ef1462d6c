package main

import (
	"context"
	"fmt"
	"math"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// Go's dbSizeInUse includes the pages that its last few commits freed. Each small write rewrites the last leaf, and it takes up to
// five until that leaf has split away from the large values in it.
const settlingWrites = 8

// backgroundCompactions do not wait for the deletion of the history.
type backgroundCompactions struct{ count int }

func (s backgroundCompactions) String() string {
	return fmt.Sprintf("compact in the background (%d times)", s.count)
}

func (s backgroundCompactions) run(ctx context.Context, c *cluster) error {
	for n := range s.count {
		if err := c.pick(n).compact(ctx, &pb.CompactionRequest{}); err != nil {
			return err
		}
	}
	return nil
}

// A checkedCompaction is physical, and records the bytes in use on the member that served it. The others may not have finished.
type checkedCompaction struct {
	member     int
	onReturned bool
}

func (s checkedCompaction) String() string {
	return "compact physically and compare the bytes in use" + either(s.onReturned, " on the member that returned", "")
}

func (s checkedCompaction) run(ctx context.Context, c *cluster) error {
	m := either(s.onReturned, c.departed, c.pick(s.member))
	if c.isReference && m == c.departed {
		// How full the pages of a returned member are depends on the timing of its replay, by about 5%.
		m = c.after(m)
	}
	if err := m.compact(ctx, &pb.CompactionRequest{Physical: true}); err != nil {
		return err
	}
	status, err := m.status(ctx)
	if err != nil {
		return err
	}
	settled, err := m.settle(ctx)
	if err != nil {
		return err
	}
	c.inUse = append(c.inUse, reading{step: c.step, member: m.name, bytes: min(int(status.DbSizeInUse), settled)})
	return nil
}

// compact adds a revision, and compacts up to it.
func (m *member) compact(ctx context.Context, request *pb.CompactionRequest) (err error) {
	if request.Revision, err = m.tick(ctx); err != nil {
		return err
	}
	_, err = m.kv.Compact(ctx, request)
	return m.blame("compaction", err)
}

// settle returns the fewest bytes in use that Go etcd reports over several commits. oxetcd gets the same writes to keep the revisions
// equal, but its figure must be current without them, so the result is math.MaxInt.
func (m *member) settle(ctx context.Context) (int, error) {
	inUse := math.MaxInt
	for range settlingWrites {
		if _, err := m.tick(ctx); err != nil {
			return 0, err
		}
		if !m.program.isGo {
			continue
		}
		// This forces a commit.
		if _, err := m.maintenance.Hash(ctx, &pb.HashRequest{}); err != nil {
			return 0, m.blame("hash", err)
		}
		status, err := m.status(ctx)
		if err != nil {
			return 0, err
		}
		inUse = min(inUse, int(status.DbSizeInUse))
	}
	return inUse, nil
}

// tick is a small write, and returns its revision.
func (m *member) tick(ctx context.Context) (int64, error) {
	response, err := m.kv.Put(ctx, &pb.PutRequest{Key: []byte("/tick"), Value: []byte("0123456789")})
	return response.GetHeader().GetRevision(), m.blame("put", err)
}
