package main

import (
	"context"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// largeValues is concurrent puts of large values, which watchers on their own connections receive.
type largeValues struct {
	name                              string
	puts, size, connections, watchers int
	pace                              pace // of the watchers
}

func (l largeValues) label() string {
	return fmt.Sprintf("%s(%dx%dKiB,to-%d%s)", l.name, l.puts, l.size/kib, l.watchers, l.pace.suffix())
}

func (l largeValues) details() string {
	return fmt.Sprintf("%d concurrent puts of %d KiB on %d connections; %d other connections watch them; their reading: %s",
		l.puts, l.size/kib, l.connections, l.watchers, l.pace)
}

func (l largeValues) schedule(g *group) {
	keys := keyspace{"/" + l.name + "/", l.size}
	watching, awaited := g.awaitedWrites()
	for range l.watchers {
		g.addWatcher(watching, keys, expected{count: l.puts}, l.pace)
	}
	var writers []*clientv3.Client
	for range l.connections {
		writers = append(writers, g.client(fast, 0))
	}
	for n := range l.puts {
		g.addReader(fast, func(ctx context.Context) error { return awaited(put(ctx, writers[n%len(writers)], keys, n)) })
	}
}
