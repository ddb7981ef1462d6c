// The load generator.

package main

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

type counter string

const (
	creates       counter = "creates"
	updates       counter = "updates"
	deletes       counter = "deletes"
	conflicts     counter = "conflicts"
	failures      counter = "failed-writes"
	continuations counter = "continued-pages"
	watchEvents   counter = "watch-events"
	expiries      counter = "expiries"
)

// contended is the object that several clients update.
const contended = "contended"

type load struct {
	resources   []*resource
	events      *resource
	clients     sync.WaitGroup
	stopping    atomic.Bool
	stopWatches context.CancelFunc
}

// startLoad uses ConfigMaps (watch cache), Secrets (no watch cache: lists and watches reach etcd) and Events (leases).
func startLoad(api *apiServer) *load {
	ctx, cancel := context.WithCancel(context.Background())
	l := &load{stopWatches: cancel}
	observe := func(name string, ttl time.Duration) *resource {
		r := &resource{api: api, name: name, history: history{ttl: ttl}, counts: map[counter]int{}}
		l.resources = append(l.resources, r)
		go r.watch(ctx, must(r.list()).revision)
		// A failed list is not recorded; awaitProgress requires successful ones.
		l.repeat(500*time.Millisecond, func(int) { _, _ = r.list() })
		return r
	}
	for _, r := range []*resource{observe("configmaps", 0), observe("secrets", 0)} {
		must(r.write(added, contended, state{}))
		l.repeat(30*time.Millisecond, r.churn)
		l.repeat(100*time.Millisecond, r.contend)
	}
	l.events = observe("events", eventTTL)
	l.repeat(100*time.Millisecond, func(round int) { _, _ = l.events.write(added, fmt.Sprint("event-", round), state{}) })
	return l
}

func (l *load) repeat(pause time.Duration, action func(round int)) {
	l.clients.Go(func() {
		for round := 0; !l.stopping.Load(); round++ {
			action(round)
			time.Sleep(pause)
		}
	})
}

// churn creates and updates an object, and deletes four out of five.
func (r *resource) churn(round int) {
	name := fmt.Sprint("object-", round)
	current, err := r.write(added, name, state{})
	if err == nil {
		current, err = r.write(modified, name, current)
	}
	if err == nil && round%5 != 0 {
		_, _ = r.write(deleted, name, current)
	}
}

// contend races two updates from the same resourceVersion.
func (r *resource) contend(int) {
	var current object
	if r.api.do(http.MethodGet, r.path()+"/"+contended, nil, &current) != nil {
		return
	}
	var racers sync.WaitGroup
	for range 2 {
		racers.Go(func() { _, _ = r.write(modified, contended, current.state()) })
	}
	racers.Wait()
}

func (r *resource) counted() (counts map[counter]int) {
	r.locked(func() { counts = maps.Clone(r.counts) })
	return counts
}

// awaitProgress waits until each kind of request has succeeded several more times on each resource.
func (l *load) awaitProgress(alsoForEvents ...counter) {
	const atLeast = 10
	var waiters sync.WaitGroup
	for _, r := range l.resources {
		counters := []counter{creates, updates, deletes, conflicts, continuations, watchEvents}
		if r == l.events {
			counters = append([]counter{creates, watchEvents}, alsoForEvents...)
		}
		before := r.counted()
		waiters.Go(func() {
			await("progress on "+r.name, func() error {
				now := r.counted()
				for _, c := range counters {
					if done := now[c] - before[c]; done < atLeast {
						return fmt.Errorf("only %d %s", done, c)
					}
				}
				return nil
			})
		})
	}
	waiters.Wait()
}

// finish stops the clients, and the watches once every event has expired and they have caught up.
func (l *load) finish() {
	l.stopping.Store(true)
	l.clients.Wait()
	await("events to expire", func() error {
		if left := len(must(l.events.list()).objects); left > 0 {
			return fmt.Errorf("%d are left", left)
		}
		return nil
	})
	for _, r := range l.resources {
		final := must(r.list())
		await("the watch of "+r.name, func() (err error) {
			r.locked(func() { err = r.history.verifyList(final) })
			return err
		})
	}
	l.stopWatches()
}

// verify adds a last list to each history and checks it.
func (l *load) verify() {
	for _, r := range l.resources {
		must(r.list())
		r.locked(func() {
			progress("checking %s: %d lists, %v", r.name, len(r.history.lists), r.counts)
			check(r.history.verify())
		})
	}
}
