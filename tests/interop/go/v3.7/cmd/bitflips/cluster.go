package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"

	"oxetcd.test/launcher"
)

// A cluster is under constant writes. Each key is put once, so a store at revision r has exactly r-1 keys.
type cluster struct {
	dir        string
	rng        *rand.Rand
	members    []*member
	lastAction string
	stopWrites context.CancelFunc

	mu     sync.Mutex
	values map[string][]byte // of every put that was sent
	acked  map[int64]string  // keys by revision
	newest int64             // acknowledged revision
	reused int64             // a revision that was acknowledged twice
}

func (c *cluster) begin(size, catchUpEntries int) {
	c.values, c.acked = map[string][]byte{}, map[int64]string{}
	peers := must(launcher.NewCluster(size, c.dir))
	redial := backoff.Config{BaseDelay: 15 * time.Millisecond, Multiplier: 1, MaxDelay: 15 * time.Millisecond}
	for i, peer := range peers {
		m := &member{dir: peer.DataDir}
		m.args = append([]string{
			"--heartbeat-interval=25", "--election-timeout=250", "--backend-batch-interval=20ms",
			"--snapshot-count=25", fmt.Sprint("--snapshot-catchup-entries=", catchUpEntries),
		}, peers.Flags(i)...)
		m.conn = must(grpc.NewClient("passthrough:///"+peer.ClientAddress(), grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithConnectParams(grpc.ConnectParams{Backoff: redial, MinConnectTimeout: timeout})))
		c.members = append(c.members, m)
		m.start()
	}
	for _, m := range c.members {
		c.mustServe(m)
	}
	for range 100 {
		c.put()
	}
	ctx, cancel := context.WithCancel(context.Background())
	c.stopWrites = cancel
	go func() {
		for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
			c.put()
		}
	}()
}

func (c *cluster) close() {
	if c.stopWrites != nil {
		c.stopWrites()
	}
	for _, m := range c.members {
		_ = m.conn.Close()
		if m.process != nil {
			_ = m.process.Stop(syscall.SIGKILL)
		}
	}
}

func (c *cluster) put() {
	c.mu.Lock()
	number := len(c.values)
	key := fmt.Sprintf("key-%06d", number)
	value := bytes.Repeat([]byte(key), 1+number%20)
	if number%50 == 0 {
		// Overflow pages in the database, and sectors that look unwritten in the WAL.
		value = append(value, make([]byte, 5000)...)
	}
	c.values[key] = value
	c.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), 200*time.Millisecond)
	defer cancel()
	response, err := pb.NewKVClient(c.members[number%len(c.members)].conn).Put(ctx, &pb.PutRequest{Key: []byte(key), Value: value})
	if err != nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	revision := response.Header.Revision
	if c.acked[revision] != "" {
		c.reused = revision
	}
	c.acked[revision], c.newest = key, max(c.newest, revision)
}

// read returns whether m responded to a read of all keys, and panics if the response is wrong.
func (c *cluster) read(m *member, serializable bool) bool {
	c.mu.Lock()
	newest := c.newest
	c.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), 400*time.Millisecond)
	defer cancel()
	request := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Serializable: serializable}
	response, err := pb.NewKVClient(m.conn).Range(ctx, request, grpc.MaxCallRecvMsgSize(1<<30))
	if err != nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	revision, seen := response.Header.Revision, map[int64]bool{}
	require(c.reused == 0, "revision %d was acknowledged twice", c.reused)
	require(serializable || revision >= newest, "%s: at revision %d, but %d was acknowledged", m.dir, revision, newest)
	for _, kv := range response.Kvs {
		value, wasSent := c.values[string(kv.Key)]
		key, wasAcked := c.acked[kv.ModRevision]
		require(wasSent && bytes.Equal(kv.Value, value) && (!wasAcked || key == string(kv.Key)) && kv.Version == 1 &&
			kv.Lease == 0 && kv.CreateRevision == kv.ModRevision && kv.ModRevision <= revision, "%s: wrong KV %.300v", m.dir, kv)
		seen[kv.ModRevision] = true
	}
	require(int64(len(seen)) == revision-1, "%s: %d keys at revision %d", m.dir, len(seen), revision)
	return true
}

// awaitServing reads from m until it has returned every acknowledged write.
func (c *cluster) awaitServing(m *member) error {
	return m.process.Await(context.Background(), timeout, func() error {
		if c.read(m, true) && c.read(m, false) {
			return nil
		}
		return errors.New("it serves no read")
	})
}

func (c *cluster) mustServe(m *member) {
	check(c.awaitServing(m))
}
