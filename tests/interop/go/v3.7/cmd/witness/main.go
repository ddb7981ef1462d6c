// Command witness puts into a cluster and watches it until its standard input ends, then judges what it saw.
//
//	witness --endpoints E,E,... [--user NAME:PASSWORD]
//
// Each writer counts up in a key of its own. A number that was acknowledged has to appear in the watch exactly once, and
// no number more than once; events have to come in order of their revisions, each revision once. In the end every member
// answers with the last number that was acknowledged, or one that had no response and was applied later. Members that come and
// go meanwhile are followed. It prints a line for each kind of error that a put ended with, and one with the numbers, and
// ends with status 1 if anything is missing.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
)

const (
	prefix = "witness/"
	// putTimeout is longer than a server keeps a put waiting.
	putTimeout = 10 * time.Second
	// settleTimeout bounds the time until the watch has caught up in the end.
	settleTimeout = 30 * time.Second
	// pause is between two puts of a writer.
	pause = time.Millisecond
	// syncInterval is between two looks at who is a member.
	syncInterval = time.Second
)

// writer counts up in one key.
type writer struct {
	key string
	// acknowledged has the revision of each number that was, and sent is the last number.
	acknowledged map[int64]int64
	sent         int64
	errors       map[string]int
}

func (w *writer) run(client *clientv3.Client, done <-chan struct{}) {
	for {
		select {
		case <-done:
			return
		case <-time.After(pause):
		}
		w.sent++
		ctx, cancel := context.WithTimeout(context.Background(), putTimeout)
		response, err := client.Put(ctx, w.key, strconv.FormatInt(w.sent, 10))
		cancel()
		if err != nil {
			w.errors[err.Error()]++
			continue
		}
		w.acknowledged[w.sent] = response.Header.Revision
	}
}

// observer keeps what a watch has shown.
type observer struct {
	mu   sync.Mutex
	last int64
	// seen has the revision of each number of each key.
	seen map[string]map[int64]int64
	err  error
}

func (o *observer) run(ctx context.Context, client *clientv3.Client) {
	for response := range client.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithRev(o.last+1)) {
		if *user != "" && isFailedLogin(response.Err()) {
			o.run(ctx, client)
			return
		}
		o.mu.Lock()
		if err := o.take(response); err != nil && o.err == nil {
			o.err = err
		}
		o.mu.Unlock()
	}
}

// isFailedLogin tells whether the client gave up a watch while it reconnected: a leader change failed its login, or the
// member does not have the simple token, which a restart drops.
func isFailedLogin(err error) bool {
	var failure rpctypes.EtcdError
	return errors.As(err, &failure) && failure.Code() == codes.Unavailable ||
		err != nil && err.Error() == rpctypes.ErrGRPCInvalidAuthToken.Error()
}

func (o *observer) take(response clientv3.WatchResponse) error {
	if err := response.Err(); err != nil {
		return fmt.Errorf("the watch ended: %w", err)
	}
	for _, event := range response.Events {
		key, revision := string(event.Kv.Key), event.Kv.ModRevision
		if revision <= o.last {
			return fmt.Errorf("an event of revision %d after one of %d", revision, o.last)
		}
		o.last = revision
		number, err := strconv.ParseInt(string(event.Kv.Value), 10, 64)
		if err != nil {
			return err
		}
		if o.seen[key] == nil {
			o.seen[key] = map[int64]int64{}
		}
		if before, ok := o.seen[key][number]; ok {
			return fmt.Errorf("%s was set to %d at revision %d and again at %d", key, number, before, revision)
		}
		o.seen[key][number] = revision
	}
	return nil
}

func (o *observer) reached(revision int64) (bool, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.last >= revision, o.err
}

var user = flag.String("user", "", "NAME:PASSWORD, for a cluster with auth")

func main() {
	endpoints := flag.String("endpoints", "", "host:port of every member, with commas between them")
	writers := flag.Int("writers", 8, "how many keys are written at the same time")
	flag.Parse()
	if err := witness(strings.Split(*endpoints, ","), *writers); err != nil {
		fmt.Fprintln(os.Stderr, "witness:", err)
		os.Exit(1)
	}
}

func connect(sync time.Duration, endpoints ...string) (*clientv3.Client, error) {
	name, password, _ := strings.Cut(*user, ":")
	return clientv3.New(clientv3.Config{
		Endpoints: endpoints, DialTimeout: settleTimeout, Logger: zap.NewNop(), AutoSyncInterval: sync,
		DialKeepAliveTime: time.Second, DialKeepAliveTimeout: time.Second, Username: name, Password: password,
	})
}

func witness(endpoints []string, count int) error {
	client, err := connect(syncInterval, endpoints...)
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	observer := &observer{seen: map[string]map[int64]int64{}}
	go observer.run(ctx, client)

	done := make(chan struct{})
	var running sync.WaitGroup
	all := make([]*writer, count)
	for index := range all {
		all[index] = &writer{
			key: fmt.Sprint(prefix, index), acknowledged: map[int64]int64{}, errors: map[string]int{},
		}
		running.Go(func() { all[index].run(client, done) })
	}
	fmt.Println("started")
	_, _ = io.Copy(io.Discard, os.Stdin)
	close(done)
	running.Wait()
	// Whoever started this may be gone, and the cluster with it.
	bounded, stop := context.WithTimeout(ctx, settleTimeout)
	defer stop()
	members, err := client.MemberList(bounded)
	if err != nil {
		return err
	}
	endpoints = nil
	for _, member := range members.Members {
		endpoints = append(endpoints, member.ClientURLs...)
	}
	return judge(endpoints, all, observer)
}

func judge(endpoints []string, all []*writer, observer *observer) error {
	var newest int64
	acknowledged, failures := 0, map[string]int{}
	for _, writer := range all {
		acknowledged += len(writer.acknowledged)
		for _, revision := range writer.acknowledged {
			newest = max(newest, revision)
		}
		for text, count := range writer.errors {
			failures[text] += count
		}
	}
	for _, text := range slices.Sorted(maps.Keys(failures)) {
		fmt.Printf("%d puts failed: %s\n", failures[text], text)
	}
	fmt.Printf("%d puts acknowledged, up to revision %d\n", acknowledged, newest)
	deadline := time.Now().Add(settleTimeout)
	for {
		isThere, err := observer.reached(newest)
		if err != nil {
			return err
		}
		if isThere {
			break
		}
		if time.Now().After(deadline) {
			return errors.New("the watch has not shown everything")
		}
		time.Sleep(10 * time.Millisecond)
	}
	for _, writer := range all {
		last := int64(0)
		for number, revision := range writer.acknowledged {
			if shown := observer.seen[writer.key][number]; shown != revision {
				return fmt.Errorf("%s: %d was acknowledged at revision %d and watched at %d", writer.key, number, revision, shown)
			}
			last = max(last, number)
		}
		for _, endpoint := range endpoints {
			if err := look(endpoint, writer, last); err != nil {
				return err
			}
		}
	}
	return nil
}

// look asks one member for the key of a writer.
func look(endpoint string, writer *writer, last int64) error {
	client, err := connect(0, endpoint)
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), putTimeout)
	defer cancel()
	response, err := client.Get(ctx, writer.key)
	if err != nil {
		return fmt.Errorf("%s: %w", endpoint, err)
	}
	if len(response.Kvs) != 1 {
		return fmt.Errorf("%s: %s is not there", endpoint, writer.key)
	}
	number, err := strconv.ParseInt(string(response.Kvs[0].Value), 10, 64)
	// A put that timed out may be applied after later ones, when a stalled member finally forwards it.
	_, isAcknowledged := writer.acknowledged[number]
	revision, lastRevision := response.Kvs[0].ModRevision, writer.acknowledged[last]
	isCurrent := number == last && revision == lastRevision || !isAcknowledged && revision > lastRevision
	if err != nil || !isCurrent || number > writer.sent {
		return fmt.Errorf("%s: %s is %s at revision %d; %d was acknowledged at %d",
			endpoint, writer.key, response.Kvs[0].Value, revision, last, lastRevision)
	}
	return nil
}
