package main

import (
	"context"
	"fmt"
	"sync"
	"time"
)

const (
	// Of a request, and of a phase.
	timeout = 30 * time.Second
	// A setup task creates thousands of watchers, one after another.
	setupTimeout = 4 * timeout
	// The load phase lasts at least this long, so that the server has to hold what paused clients do not read.
	minimumLoad = 1500 * time.Millisecond
)

// All tasks of a phase run concurrently, and the next phase starts when they have ended.
type phase int

const (
	setup phase = iota // clients connect and create their watchers
	load               // all send their requests; slow clients are throttled, paused ones read nothing
	drain              // paused clients read again
	phases
)

type task struct {
	group *group
	run   func() error
}

// A workload is the clients of one mix, running against one server.
type workload struct {
	mix            mix
	server         *server
	stopsAtFailure bool
	ctx            context.Context
	cancel         context.CancelFunc
	tasks          [phases][]task
	began          [phases]chan struct{}
	closers        []func()

	mutex   sync.Mutex
	failure error
}

// A group is the clients of one ingredient, or the bystander.
type group struct {
	*workload
	name          string
	number, peers int
}

func newWorkload(ctx context.Context, m mix, s *server, stopsAtFailure bool) *workload {
	w := &workload{mix: m, server: s, stopsAtFailure: stopsAtFailure}
	w.ctx, w.cancel = context.WithCancel(ctx)
	for p := range phases {
		w.began[p] = make(chan struct{})
	}
	go func() {
		<-s.Exited()
		w.cancel()
	}()
	return w
}

// run returns the first failure of any client.
func (w *workload) run() error {
	for n, i := range w.mix.ingredients {
		i.schedule(&group{workload: w, name: i.label(), number: n + 1})
	}
	bystanders := &group{workload: w, name: "bystander"}
	client, finished := bystanders.client(fast, 0), make(chan struct{})
	bystanders.add(load, func() error {
		time.Sleep(minimumLoad)
		return nil
	})
	var running sync.WaitGroup
	running.Go(func() { bystanders.report(bystander(w.ctx, client, finished)) })
	for p := range phases {
		w.runPhase(p)
	}
	close(finished)
	running.Wait()
	w.mutex.Lock()
	defer w.mutex.Unlock()
	return w.failure
}

func (w *workload) runPhase(p phase) {
	close(w.began[p])
	if w.ctx.Err() != nil {
		return
	}
	limit := either(p == setup, setupTimeout, timeout)
	var running sync.WaitGroup
	for _, t := range w.tasks[p] {
		running.Go(func() {
			watchdog := time.AfterFunc(limit, func() {
				t.group.report(fmt.Errorf("not finished after %v", limit))
				w.cancel()
			})
			defer watchdog.Stop()
			t.group.report(t.run())
		})
	}
	running.Wait()
}

func (w *workload) close() {
	w.cancel()
	for _, closeClient := range w.closers {
		closeClient()
	}
}

func (g *group) report(err error) {
	if err == nil {
		return
	}
	g.mutex.Lock()
	defer g.mutex.Unlock()
	if g.failure == nil {
		g.failure = fmt.Errorf("%s: %w", g.name, err)
	}
	if g.stopsAtFailure {
		g.cancel()
	}
}

func (g *group) add(p phase, run func() error) {
	g.tasks[p] = append(g.tasks[p], task{g, run})
}

// addReader adds a task that starts with the load and reads at the given pace. The load does not wait for a paused reader, and
// nothing waits for one that never reads.
func (g *group) addReader(p pace, read func(context.Context) error) {
	run := func() error {
		ctx, cancel := context.WithTimeout(g.ctx, either(p.stalls(), 2*timeout, timeout))
		defer cancel()
		return read(ctx)
	}
	if !p.stalls() {
		g.add(load, run)
		return
	}
	result := make(chan error, 1)
	g.add(load, func() error {
		go func() { result <- run() }()
		return nil
	})
	if p == paused {
		g.add(drain, func() error { return <-result })
	}
}

// awaitedWrites returns the context for watchers, and wraps the writes that they wait for. A failed write ends those watchers,
// which would otherwise wait for the timeout.
func (g *group) awaitedWrites() (context.Context, func(error) error) {
	ctx, cancel := context.WithCancel(g.ctx)
	g.closers = append(g.closers, cancel)
	return ctx, func(err error) error {
		if err != nil {
			g.report(err)
			cancel()
		}
		return err
	}
}
