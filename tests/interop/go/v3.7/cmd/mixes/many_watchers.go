package main

import (
	"context"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const watchedKeys = 50

var watched = keyspace{"/watched/", 64}

// manyWatchers is tens of thousands of watchers of single keys, each of which gets one event.
type manyWatchers struct {
	connections, each int
}

func (m manyWatchers) label() string {
	return fmt.Sprintf("watchers(%dx%d)", m.connections, m.each)
}

func (m manyWatchers) details() string {
	return fmt.Sprintf("%d connections each create %d watchers, spread over %d keys; each key is put once", m.connections, m.each, watchedKeys)
}

func (m manyWatchers) schedule(g *group) {
	watching, awaited := g.awaitedWrites()
	for range m.connections {
		client := g.client(fast, 0)
		// With one context for all, the watchers' goroutines would contend for its channel.
		watching, cancel := context.WithCancel(watching)
		g.closers = append(g.closers, cancel)
		var channels []clientv3.WatchChan
		g.add(setup, func() error {
			for n := range m.each {
				channel, err := watch(watching, client, watched.key(n%watchedKeys))
				if err != nil {
					return err
				}
				channels = append(channels, channel)
			}
			return nil
		})
		g.add(load, func() error {
			for n, channel := range channels {
				if err := watched.awaitEvents(channel, expected{first: n % watchedKeys, count: 1}); err != nil {
					return wrap("watch", err)
				}
			}
			return nil
		})
	}
	writer := g.client(fast, 0)
	for n := range watchedKeys {
		g.addReader(fast, func(ctx context.Context) error { return awaited(put(ctx, writer, watched, n)) })
	}
}
