package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	listKeys            = 8000
	listKeysPerRevision = 8
	bulkKeysPerRevision = 1000
	bulkLease           = clientv3.LeaseID(1)
	snapshotCount       = 50
)

var (
	listed  = keyspace{"/listed/", 1000}
	deleted = keyspace{"/deleted/", 100}
)

// bulk is the part of a data set that a mass delete removes.
type bulk struct {
	keys   int
	leased bool
}

// listedRevision is the revision that wrote a listed key. The bulk comes first, so that history watchers do not scan it.
func (b bulk) listedRevision(n int) int64 {
	return int64(2 + b.keys/bulkKeysPerRevision + n/listKeysPerRevision)
}

// dataset returns a data directory to copy. Go etcd writes it, without a memory limit, unless an earlier run has left it.
func dataset(ctx context.Context, b bulk) (string, error) {
	path := filepath.Join(*directory, fmt.Sprintf("data-%dx%d-%dx%d%s", listKeys, listed.size, b.keys, deleted.size, either(b.leased, "-leased", "")))
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}
	scratch, err := scratchDirectory()
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(scratch)
	data := filepath.Join(scratch, "data")
	// Frequent Raft snapshots leave little WAL to replay.
	s, err := startServer([]string{*goEtcd, fmt.Sprint("--max-txn-ops=", bulkKeysPerRevision), fmt.Sprint("--snapshot-count=", snapshotCount),
		"--unsafe-no-fsync"}, data, filepath.Join(*directory, "dataset.log"))
	if err != nil {
		return "", err
	}
	if err = s.awaitReady(ctx); err == nil {
		err = fill(ctx, s.address, b)
	}
	if err := cmp.Or(err, s.StopContext(context.Background(), syscall.SIGTERM)); err != nil {
		return "", err
	}
	if err := os.Rename(data, path); err != nil && !errors.Is(err, os.ErrExist) {
		return "", err
	}
	return path, nil
}

func fill(ctx context.Context, address string, b bulk) error {
	ctx, cancel := context.WithTimeout(ctx, 10*timeout)
	defer cancel()
	client, err := newClient(ctx, address)
	if err != nil {
		return err
	}
	defer client.Close()
	lease := clientv3.NoLease
	if b.leased {
		lease = bulkLease
		if err := grantLease(ctx, client, lease); err != nil {
			return err
		}
	}
	if err := write(ctx, client, deleted, b.keys, bulkKeysPerRevision, lease); err != nil {
		return err
	}
	return write(ctx, client, listed, listKeys, listKeysPerRevision, clientv3.NoLease)
}

// grantLease uses the generated client, which can choose the ID.
func grantLease(ctx context.Context, client *clientv3.Client, id clientv3.LeaseID) error {
	_, err := clientv3.RetryLeaseClient(client).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: int64(id), TTL: 24 * 60 * 60})
	return err
}

func write(ctx context.Context, client *clientv3.Client, keys keyspace, count, perRevision int, lease clientv3.LeaseID) error {
	for first := 0; first < count; first += perRevision {
		var puts []clientv3.Op
		for n := first; n < min(first+perRevision, count); n++ {
			puts = append(puts, clientv3.OpPut(keys.key(n), string(keys.value(n)), clientv3.WithLease(lease)))
		}
		if _, err := client.Txn(ctx).Then(puts...).Commit(); err != nil {
			return err
		}
	}
	return nil
}

func scratchDirectory() (string, error) {
	if err := os.MkdirAll(*directory, 0o755); err != nil {
		return "", err
	}
	return os.MkdirTemp(*directory, "scratch-")
}
