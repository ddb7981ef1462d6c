package main

import (
	"context"
	"errors"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

// newClient has clientv3's default retries and limits. It does not wait for a connection.
func newClient(ctx context.Context, address string, options ...grpc.DialOption) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Context: ctx, Endpoints: []string{address}, Logger: zap.NewNop(), DialOptions: options})
}

// client returns a client with its own connection, which is established during the setup.
func (g *group) client(p pace, expectedBytes int) *clientv3.Client {
	client, err := newClient(g.ctx, g.server.address, grpc.WithContextDialer(g.dialer(p, expectedBytes)))
	if err != nil {
		panic(err) // only an invalid configuration fails
	}
	g.closers = append(g.closers, func() { _ = client.Close() })
	g.add(setup, func() error {
		_, err := client.Get(g.ctx, "/absent")
		return wrap("first get", err)
	})
	return client
}

// list gets the first `count` keys and checks them.
func list(ctx context.Context, client *clientv3.Client, keys keyspace, count int) error {
	response, err := client.Get(ctx, keys.key(0), clientv3.WithRange(keys.key(count)))
	if err != nil {
		return wrap("list", err)
	}
	if response.Count != int64(count) || response.More {
		return fmt.Errorf("list of %d keys: count %d, more %v", count, response.Count, response.More)
	}
	return wrap("list", keys.checkList(response.Kvs, count))
}

func put(ctx context.Context, client *clientv3.Client, keys keyspace, n int) error {
	_, err := client.Put(ctx, keys.key(n), string(keys.value(n)))
	return wrap("put", err)
}

// watch returns once the server has created the watcher. After an error the channel is closed.
func watch(ctx context.Context, client *clientv3.Client, key string, options ...clientv3.OpOption) (clientv3.WatchChan, error) {
	channel := client.Watch(ctx, key, append(options, clientv3.WithCreatedNotify())...)
	response, err := receive(channel)
	if err == nil && !response.Created {
		err = errors.New("the first response is not the creation")
	}
	return channel, wrap("creating a watcher", err)
}

// addWatcher adds a client that watches a keyspace from the setup on, and must receive the given events.
func (g *group) addWatcher(ctx context.Context, keys keyspace, want expected, p pace) {
	client := g.client(p, want.count*(keys.size+kvOverhead))
	options := []clientv3.OpOption{clientv3.WithPrefix()}
	if want.prevKV {
		options = append(options, clientv3.WithPrevKV())
	}
	var channel clientv3.WatchChan
	g.add(setup, func() (err error) {
		channel, err = watch(ctx, client, keys.prefix, options...)
		return err
	})
	g.addReader(p, func(context.Context) error { return wrap("watch", keys.awaitEvents(channel, want)) })
}

func wrap(action string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", action, err)
}
