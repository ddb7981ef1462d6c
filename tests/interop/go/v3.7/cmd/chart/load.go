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

const writers = 3

// writeInterval is the pause of each writer. It is long enough for two CPUs to run several releases.
var writeInterval = 100 * time.Millisecond

// busy gives a scenario about 100 writes per second instead of 30.
func busy(run func(*release)) func(*release) {
	return func(r *release) {
		writeInterval = 30 * time.Millisecond
		run(r)
	}
}

// A load puts each key once, and remembers the revisions that were acknowledged.
type load struct {
	client  *clientv3.Client
	stopped atomic.Bool
	running sync.WaitGroup
	*ledger
}

type ledger struct {
	next atomic.Int64

	mutex        sync.Mutex
	acknowledged map[string]int64
	failed       int
	// The longest time that one writer went without an acknowledgement.
	stall time.Duration
}

func startLoad(client *clientv3.Client) *load {
	l := &load{ledger: &ledger{acknowledged: map[string]int64{}}}
	l.start(client)
	return l
}

// alongside starts further writers with the same ledger. Their client need not work yet.
func (l *load) alongside(client *clientv3.Client) *load {
	other := &load{ledger: l.ledger}
	other.spawn(client)
	return other
}

func (l *load) start(client *clientv3.Client) {
	l.spawn(client)
	l.awaitWrites()
}

func (l *load) spawn(client *clientv3.Client) {
	l.client = client
	l.stopped.Store(false)
	for range writers {
		l.running.Go(l.write)
	}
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
			if l.failed++; l.failed <= writers {
				say("a write fails at %s: %v", time.Now().Format("15:04:05.000"), err)
			}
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

// expectNoneSince takes an earlier result of count.
func (l *load) expectNoneSince(before int) {
	if after := l.count(); after != before {
		fail("%d writes were acknowledged without a quorum", after-before)
	}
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
