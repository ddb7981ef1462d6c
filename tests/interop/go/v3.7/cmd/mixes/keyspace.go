package main

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// Roughly what a key-value takes in a response, apart from its value.
const kvOverhead = 40

// Values are windows of this random text, so that checking one costs only a comparison.
var valuePool = func() []byte {
	pool := make([]byte, 3*mib)
	_, _ = rand.NewChaCha8([32]byte{}).Read(pool)
	return pool
}()

// A keyspace is numbered keys under a prefix, each with a known value of `size` bytes. It checks responses against them.
type keyspace struct {
	prefix string
	size   int
}

func (k keyspace) key(n int) string {
	return fmt.Sprintf("%s%07d", k.prefix, n)
}

func (k keyspace) value(n int) []byte {
	return valuePool[n%mib:][:k.size]
}

// number is the inverse of key, and negative for a foreign key.
func (k keyspace) number(key []byte) int {
	digits, found := bytes.CutPrefix(key, []byte(k.prefix))
	n, err := strconv.Atoi(string(digits))
	return either(found && err == nil, n, -1)
}

func (k keyspace) checkKV(kv *mvccpb.KeyValue, n int) error {
	if k.number(kv.GetKey()) != n {
		return fmt.Errorf("got key %q instead of %q", kv.GetKey(), k.key(n))
	}
	if !bytes.Equal(kv.GetValue(), k.value(n)) {
		return fmt.Errorf("wrong value of %q", kv.GetKey())
	}
	return nil
}

// checkList expects exactly the first `count` keys, in order.
func (k keyspace) checkList(kvs []*mvccpb.KeyValue, count int) error {
	if len(kvs) != count {
		return fmt.Errorf("got %d keys instead of %d", len(kvs), count)
	}
	for n, kv := range kvs {
		if err := k.checkKV(kv, n); err != nil {
			return err
		}
	}
	return nil
}

// expected is one event for each of `count` keys from `first` on.
type expected struct {
	first, count    int
	deletes, prevKV bool
}

// awaitEvents reads until it has seen each expected event once, in revision order, and no other.
func (k keyspace) awaitEvents(watch clientv3.WatchChan, want expected) error {
	seen, revision := make([]bool, want.count), int64(0)
	for got := 0; got < want.count; {
		response, err := receive(watch)
		if err != nil {
			return fmt.Errorf("after %d of %d events: %w", got, want.count, err)
		}
		for _, event := range response.Events {
			n := k.number(event.Kv.GetKey())
			switch i := n - want.first; {
			case i < 0 || i >= want.count || want.deletes != (event.Type == clientv3.EventTypeDelete):
				err = fmt.Errorf("unexpected %v of %q", event.Type, event.Kv.GetKey())
			case seen[i] || event.Kv.ModRevision < revision:
				err = fmt.Errorf("the event of %q is repeated or out of order", event.Kv.Key)
			case !want.deletes:
				err = k.checkKV(event.Kv, n)
			case want.prevKV:
				err = k.checkKV(event.PrevKv, n)
			}
			if err != nil {
				return err
			}
			seen[n-want.first], revision = true, event.Kv.ModRevision
			got++
		}
	}
	return nil
}

func receive(watch clientv3.WatchChan) (clientv3.WatchResponse, error) {
	response, open := <-watch
	if !open {
		return response, errors.New("the watch channel was closed")
	}
	return response, response.Err()
}
