package main

import (
	"context"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const bystanderPause = 50 * time.Millisecond

var bystanderKeys = keyspace{"/bystander/", 256}

// bystander is a light client that keeps one watcher throughout. In each round it creates another, puts a key, lists its keys
// and expects the event on both watchers. Its last round starts after `finished` is closed.
func bystander(ctx context.Context, client *clientv3.Client, finished <-chan struct{}) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watchdog := time.AfterFunc(timeout, func() { cancel(fmt.Errorf("a round took over %v", timeout)) })
	defer watchdog.Stop()
	all, err := watch(ctx, client, bystanderKeys.prefix, clientv3.WithPrefix())
	for n, last := 0, false; err == nil && !last; n++ {
		time.Sleep(bystanderPause)
		watchdog.Reset(timeout)
		last = isClosed(finished)
		err = bystanderRound(ctx, client, all, n)
	}
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("%w: %w", context.Cause(ctx), err)
	}
	return err
}

func bystanderRound(ctx context.Context, client *clientv3.Client, all clientv3.WatchChan, n int) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	one, err := watch(ctx, client, bystanderKeys.key(n))
	if err != nil {
		return err
	}
	if err := put(ctx, client, bystanderKeys, n); err != nil {
		return err
	}
	if err := list(ctx, client, bystanderKeys, n+1); err != nil {
		return err
	}
	for _, channel := range []clientv3.WatchChan{one, all} {
		if err := bystanderKeys.awaitEvents(channel, expected{first: n, count: 1}); err != nil {
			return wrap("watch", err)
		}
	}
	return nil
}
