package main

import (
	"context"
	"fmt"
	"hash/crc32"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// content sums up what a member stores. It leaves out the revisions of single keys, because concurrent writes have no fixed order.
type content struct {
	revision     int64
	keys, leases int
	checksum     uint32
}

func (c content) String() string {
	return fmt.Sprintf("revision %d, %d keys, %d leases, checksum %08x", c.revision, c.keys, c.leases, c.checksum)
}

// readAll records the content of every member.
type readAll struct{ bounds []string }

func (s readAll) String() string {
	return fmt.Sprintf("read all keys from each member in %d ranges", len(s.bounds)-1)
}

func (s readAll) run(ctx context.Context, c *cluster) error {
	for _, m := range c.members {
		found, err := s.read(ctx, m)
		if err != nil {
			return m.blame("read", err)
		}
		c.contents = append(c.contents, found)
	}
	return nil
}

func (s readAll) read(ctx context.Context, m *member) (found content, err error) {
	checksum := crc32.NewIEEE()
	for n, end := range s.bounds[1:] {
		response, err := m.kv.Range(ctx, &pb.RangeRequest{Key: []byte(s.bounds[n]), RangeEnd: []byte(end)})
		if err != nil {
			return found, err
		}
		for _, kv := range response.Kvs {
			fmt.Fprintf(checksum, "%s %d %d %d ", kv.Key, kv.Version, kv.Lease, len(kv.Value))
			checksum.Write(kv.Value)
		}
		found.revision, found.keys = response.Header.Revision, found.keys+len(response.Kvs)
	}
	leases, err := m.leases.LeaseLeases(ctx, &pb.LeaseLeasesRequest{})
	found.leases, found.checksum = len(leases.GetLeases()), checksum.Sum32()
	return found, err
}
