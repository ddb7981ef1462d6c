package main

import (
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	writers       = 3
	writeInterval = 30 * time.Millisecond
)

// A load puts each key once, and remembers the revisions that were acknowledged.
type load struct {
	client  *clientv3.Client
	next    atomic.Int64
	stopped atomic.Bool
	running sync.WaitGroup

	mutex        sync.Mutex
	acknowledged map[string]int64
	failed       int
	// The longest time that one writer went without an acknowledgement.
	stall time.Duration
}

func startLoad(client *clientv3.Client) *load {
	l := &load{acknowledged: map[string]int64{}}
	l.start(client)
	return l
}

func (l *load) start(client *clientv3.Client) {
	l.client = client
	l.stopped.Store(false)
	for range writers {
		l.running.Go(l.write)
	}
	l.awaitWrites()
}

func (l *load) stop() {
	if !l.stopped.Swap(true) {
		l.running.Wait()
		check(l.client.Close())
	}
}

func (l *load) write() {
	for last := time.Now(); !l.stopped.Load(); time.Sleep(writeInterval) {
		key := fmt.Sprintf("load/%d", l.next.Add(1))
		ctx, cancel := timeout(3)
		response, err := l.client.Put(ctx, key, key)
		cancel()
		l.mutex.Lock()
		l.stall = max(l.stall, time.Since(last))
		if err == nil {
			l.acknowledged[key], last = response.Header.Revision, time.Now()
		} else {
			l.failed++
		}
		l.mutex.Unlock()
	}
}

func (l *load) count() int {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return len(l.acknowledged)
}

func (l *load) awaitWrites() {
	before := l.count()
	await("writes", func() error {
		if l.count() < before+10*writers {
			return errors.New("too few are acknowledged")
		}
		return nil
	})
}

// resetStall returns the longest stall and the number of failed writes since its last call.
func (l *load) resetStall() (time.Duration, int) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	stall, failed := l.stall, l.failed
	l.stall, l.failed = 0, 0
	return stall, failed
}

// verify checks that each acknowledged key is stored with its revision. It returns the revision that it read, and their number.
func (l *load) verify() (int64, int, error) {
	l.mutex.Lock()
	missing := maps.Clone(l.acknowledged)
	l.mutex.Unlock()
	count := len(missing)
	ctx, cancel := timeout(20)
	defer cancel()
	response, err := l.client.Get(ctx, "load/", clientv3.WithPrefix())
	if err != nil {
		return 0, 0, err
	}
	for _, kv := range response.Kvs {
		if key := string(kv.Key); string(kv.Value) == key && missing[key] == kv.ModRevision {
			delete(missing, key)
		}
	}
	for key := range missing {
		fail("%d of %d acknowledged writes are lost, such as %s", len(missing), count, key)
	}
	return response.Header.Revision, count, nil
}
