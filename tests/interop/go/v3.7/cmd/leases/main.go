// Command leases keeps leases alive with clientv3, a client for each, until its standard input ends.
//
//	leases --endpoints E,E,... [--count 30] [--ttl 5]
//
// Each line of input is a list of endpoints. The program moves its clients there and prints "N alive". A lease is lost
// once its key is gone or clientv3 has closed its keep-alive channel, which ends a lock or an election session.
package main

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	requestTimeout = 20 * time.Second
	// writeInterval keeps the WAL busy: an idle leader would not notice a hung disk.
	writeInterval = 50 * time.Millisecond
)

// holder keeps one lease alive.
type holder struct {
	key  string
	id   clientv3.LeaseID
	lost atomic.Bool
	// stop closes the current client.
	stop func()
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func connect(endpoints []string) *clientv3.Client {
	return must(clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop()}))
}

func grant(client *clientv3.Client, key string, ttl int64) *holder {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	id := must(client.Grant(ctx, ttl)).ID
	must(client.Put(ctx, key, "", clientv3.WithLease(id)))
	return &holder{key: key, id: id, stop: func() {}}
}

// keepAlive renews the lease through a new client of endpoints from now on.
func (h *holder) keepAlive(endpoints []string) {
	client := connect(endpoints)
	ctx, cancel := context.WithCancel(context.Background())
	responses := must(client.KeepAlive(ctx, h.id))
	h.stop()
	h.stop = func() {
		cancel()
		client.Close()
	}
	go func() {
		renewed := time.Now()
		for range responses {
			renewed = time.Now()
		}
		if ctx.Err() == nil && !h.lost.Swap(true) {
			log.Printf("%s: keep-alive channel closed %v after the last renewal", h.key, time.Since(renewed))
		}
	}()
}

func (h *holder) isAlive(client *clientv3.Client) bool {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	if must(client.Get(ctx, h.key)).Count == 0 && !h.lost.Swap(true) {
		log.Printf("%s: the lease has expired", h.key)
	}
	return !h.lost.Load()
}

func write(client *clientv3.Client) {
	for range time.Tick(writeInterval) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		// Puts fail while there is no leader.
		_, _ = client.Put(ctx, "load", "")
		cancel()
	}
}

func main() {
	endpoints := flag.String("endpoints", "", "all members, separated by commas")
	count := flag.Int("count", 30, "number of leases")
	ttl := flag.Int64("ttl", 5, "TTL of each lease, in seconds")
	flag.Parse()
	all := strings.Split(*endpoints, ",")
	client := connect(all)
	go write(client)
	holders := make([]*holder, *count)
	for i := range holders {
		holders[i] = grant(client, fmt.Sprintf("leases/%d", i), *ttl)
		holders[i].keepAlive(all)
	}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		targets, alive := strings.Split(input.Text(), ","), 0
		for i, h := range holders {
			if h.isAlive(client) {
				alive++
			}
			// A client tends to use the endpoint that it dials first.
			first := i % len(targets)
			h.keepAlive(slices.Concat(targets[first:], targets[:first]))
			// clientv3 renews after a third of the TTL. Spread over that, some renewal meets every phase of a fault.
			time.Sleep(time.Duration(*ttl) * time.Second / time.Duration(3*len(holders)))
		}
		fmt.Println(alive, "alive")
	}
}
