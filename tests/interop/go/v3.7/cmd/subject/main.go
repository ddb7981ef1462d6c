// Command subject is one long-lived clientv3 for the fault matrix in tests/interop/tests/interop/client_matrix.rs.
//
//	subject --endpoints E,E,... --prefix P --lease ID --timeout D --keepalive-time D --keepalive-timeout D
//
// It watches the prefix and keeps the lease alive until its standard input ends. Each line of input, "put ID KEY" or
// "get ID KEY", starts a request. It retries nothing itself, and prints a line for everything that the client reports:
//
//	succeeded ID, missing ID, failed ID ERROR
//	watching, event REVISION, watch-ended ERROR
//	renewed, keep-alive-ended
package main

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// dialTimeout also bounds the wait for the first renewal.
const dialTimeout = 20 * time.Second

// report prints one line; a logger keeps those of several goroutines apart.
var report = log.New(os.Stdout, "", 0).Println

func main() {
	endpoints := flag.String("endpoints", "", "comma-separated endpoints")
	prefix := flag.String("prefix", "", "prefix to watch")
	lease := flag.Int64("lease", 0, "lease to keep alive")
	timeout := flag.Duration("timeout", 0, "timeout of a request")
	keepaliveTime := flag.Duration("keepalive-time", 0, "interval between pings")
	keepaliveTimeout := flag.Duration("keepalive-timeout", 0, "timeout of a ping")
	flag.Parse()
	client, err := clientv3.New(clientv3.Config{
		Endpoints:            strings.Split(*endpoints, ","),
		DialTimeout:          dialTimeout,
		DialKeepAliveTime:    *keepaliveTime,
		DialKeepAliveTimeout: *keepaliveTimeout,
		Logger:               zap.NewNop(),
	})
	if err != nil {
		log.Fatal(err)
	}
	go watch(client, *prefix)
	go keepAlive(client, clientv3.LeaseID(*lease))
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Fields(lines.Text())
		go request(client, *timeout, words[0], words[1], words[2])
	}
}

func request(client *clientv3.Client, timeout time.Duration, verb, id, key string) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	operation := clientv3.OpGet(key)
	if verb == "put" {
		operation = clientv3.OpPut(key, "")
	}
	switch response, err := client.Do(ctx, operation); {
	case err != nil:
		report("failed", id, fmt.Sprintf("%q", err))
	case operation.IsGet() && len(response.Get().Kvs) == 0:
		report("missing", id)
	default:
		report("succeeded", id)
	}
}

func watch(client *clientv3.Client, prefix string) {
	var err error
	for response := range client.Watch(context.Background(), prefix, clientv3.WithPrefix(), clientv3.WithCreatedNotify()) {
		err = response.Err()
		if response.Created {
			report("watching")
		}
		for _, event := range response.Events {
			report("event", event.Kv.ModRevision)
		}
	}
	report("watch-ended", fmt.Sprintf("%q", fmt.Sprint(err)))
}

func keepAlive(client *clientv3.Client, lease clientv3.LeaseID) {
	renewals, err := client.KeepAlive(context.Background(), lease)
	if err != nil {
		log.Fatal(err)
	}
	for range renewals {
		report("renewed")
	}
	report("keep-alive-ended")
}
