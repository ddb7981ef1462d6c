package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
)

// write is a call that may change the store, so that it is made alone.
type write struct{ call }

func (w write) perform(r *run) (*difference, error) {
	if _, ok := w.request.(*pb.CompactionRequest); ok {
		racingWatcher.applies(true)
		if found, err := r.look(); err != nil || found != nil {
			return found, err
		}
	}
	made := r.pair.ask(w.call)
	found, err := r.judge(made)
	if err != nil || found != nil {
		return found, err
	}
	return nil, r.state.learn(made)
}

// burst is the same put several times at once. A server may apply them as one batch, and their order does not matter.
type burst struct{ call }

// burstSize times liveMax fits the 128 responses that Go queues for a stream.
const burstSize = 8

func (d *dice) burst() burst { return burst{call{kvPut, d.putRequest()}} }

func (b burst) String() string { return fmt.Sprintf("%d times at once: %s", burstSize, b.call) }

func (b burst) perform(r *run) (*difference, error) {
	ours, theirs := make([]*answer, burstSize), make([]*answer, burstSize)
	inParallel(burstSize, func(index int) {
		made := r.pair.ask(b.call)
		ours[index], theirs[index] = made.ours, made.theirs
	})
	byRevision := func(a, b *answer) int { return cmp.Compare(revisionOfPut(a), revisionOfPut(b)) }
	slices.SortFunc(ours, byRevision)
	slices.SortFunc(theirs, byRevision)
	for index := range burstSize {
		if found, err := r.judge(exchange{b.call, ours[index], theirs[index]}); err != nil || found != nil {
			return found, err
		}
	}
	r.state.revision = max(r.state.revision, revisionOfPut(theirs[burstSize-1]))
	return nil, nil
}

// revisionOfPut is 0 for an error.
func revisionOfPut(a *answer) int64 {
	if responses, _ := a.decoded(kvPut); len(responses) == 1 {
		return responses[0].(*pb.PutResponse).GetHeader().GetRevision()
	}
	return 0
}

// reads change nothing, so that their order does not matter.
type reads []call

func (s reads) String() string {
	texts := make([]string, 0, len(s))
	for _, call := range s {
		texts = append(texts, call.String())
	}
	return strings.Join(texts, "; ")
}

func (s reads) perform(r *run) (*difference, error) {
	made := make([]exchange, len(s))
	inParallel(len(s), func(index int) { made[index] = r.pair.ask(s[index]) })
	for _, exchange := range made {
		if found, err := r.judge(exchange); err != nil || found != nil {
			return found, err
		}
	}
	return nil, nil
}

// judge counts a call and compares its answers.
func (r *run) judge(made exchange) (*difference, error) {
	r.calls++
	if made.theirs.code != codes.OK {
		r.refused++
	}
	isSame, err := made.isSame(r.state)
	if err != nil || isSame {
		return nil, err
	}
	method := made.call.method
	return &difference{made.call.String(), made.ours.shown(method), made.theirs.shown(method)}, nil
}

// inParallel calls do for each index below count, all at the same time, and waits for them.
func inParallel(count int, do func(int)) {
	var wait sync.WaitGroup
	for index := range count {
		wait.Go(func() { do(index) })
	}
	wait.Wait()
}
