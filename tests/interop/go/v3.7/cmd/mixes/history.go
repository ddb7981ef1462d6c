package main

import (
	"context"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// history is watchers that start at an old revision, all at once.
type history struct {
	watchers, events int
	pace             pace
}

func (h history) label() string {
	return fmt.Sprintf("history(%dx%dKB%s)", h.watchers, h.events*listed.size/1000, h.pace.suffix())
}

func (h history) details() string {
	return fmt.Sprintf("%d connections each watch from %d events ago; reading: %s", h.watchers, h.events, h.pace)
}

func (h history) schedule(g *group) {
	first := (listKeys - h.events) / listKeysPerRevision * listKeysPerRevision
	want := expected{first: first, count: listKeys - first}
	for range h.watchers {
		client := g.client(h.pace, want.count*listed.size)
		g.addReader(h.pace, func(context.Context) error {
			channel, err := watch(g.ctx, client, listed.prefix, clientv3.WithPrefix(), clientv3.WithRev(g.mix.bulk.listedRevision(first)))
			if err != nil {
				return err
			}
			return wrap("watch", listed.awaitEvents(channel, want))
		})
	}
}
