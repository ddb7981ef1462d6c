package main

import (
	"context"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// massDelete removes the data set's bulk in one request: a DeleteRange, or the revocation of its lease.
type massDelete struct {
	bulk            bulk
	prevKV, watched bool
	pace            pace // of the watcher, and of a DeleteRange with prev_kv
}

// A revocation returns no keys, so only its watcher can ask for the previous values.
func (m massDelete) returnsKeys() bool {
	return m.prevKV && !m.bulk.leased
}

func (m massDelete) label() string {
	options := either(m.watched, ",watched", "")
	if m.watched || m.returnsKeys() {
		options += either(m.prevKV, ",prev_kv", "") + m.pace.suffix()
	}
	return fmt.Sprintf("%s(%d%s)", either(m.bulk.leased, "revoke", "delete"), m.bulk.keys, options)
}

func (m massDelete) details() string {
	text := fmt.Sprintf("one %s removes %d keys", either(m.bulk.leased, "LeaseRevoke", "DeleteRange"), m.bulk.keys)
	if m.returnsKeys() {
		text += fmt.Sprintf(" and returns them; reading: %s", m.pace)
	}
	if m.watched {
		text += fmt.Sprintf("; one connection watches them %s prev_kv; its reading: %s", either(m.prevKV, "with", "without"), m.pace)
	}
	return text
}

func (m massDelete) schedule(g *group) {
	watching, awaited := g.awaitedWrites()
	pace := either(m.returnsKeys(), m.pace, fast)
	if m.watched {
		g.addWatcher(watching, deleted, expected{count: m.bulk.keys, deletes: true, prevKV: m.prevKV}, m.pace)
	}
	client := g.client(pace, m.bulk.keys*(deleted.size+kvOverhead))
	g.addReader(pace, func(ctx context.Context) error {
		if err := awaited(m.remove(ctx, client)); err != nil {
			return err
		}
		left, err := client.Get(ctx, deleted.prefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
		if err == nil && left.Count != 0 {
			err = fmt.Errorf("%d keys are left", left.Count)
		}
		return wrap("count", err)
	})
}

func (m massDelete) remove(ctx context.Context, client *clientv3.Client) error {
	if m.bulk.leased {
		_, err := client.Revoke(ctx, bulkLease)
		return wrap("revoke", err)
	}
	options := []clientv3.OpOption{clientv3.WithPrefix()}
	if m.prevKV {
		options = append(options, clientv3.WithPrevKV())
	}
	response, err := client.Delete(ctx, deleted.prefix, options...)
	if err != nil {
		return wrap("delete", err)
	}
	if response.Deleted != int64(m.bulk.keys) {
		return fmt.Errorf("deleted %d keys instead of %d", response.Deleted, m.bulk.keys)
	}
	return wrap("prev_kv", deleted.checkList(response.PrevKvs, either(m.prevKV, m.bulk.keys, 0)))
}
