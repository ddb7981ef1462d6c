package main

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
)

const (
	// streamsPerStep is how many streams look at the past at the same time: etcd makes them wait a while.
	streamsPerStep = 8
	// liveMax is how many watchers are there during a script at most.
	liveMax = 12
	// anchorID is an id that scripts do not use.
	anchorID = 1000
)

// watches is a stream of watches on each server.
type watches struct{ ours, theirs *watchStream }

func (p *pair) openWatches() (*watches, error) {
	ours, err := openWatchStream(p.ours)
	if err != nil {
		return nil, err
	}
	theirs, err := openWatchStream(p.theirs)
	if err != nil {
		ours.end()
		return nil, err
	}
	return &watches{ours, theirs}, nil
}

func (w *watches) end() {
	w.ours.end()
	w.theirs.end()
}

// anchor adds a watcher that hears nothing: without any there is no progress.
func (w *watches) anchor() error {
	return w.both(func(stream *watchStream) error {
		err := stream.create(&pb.WatchCreateRequest{Key: []byte("anchor"), WatchId: anchorID})
		return errors.Join(err, stream.settle())
	})
}

// both does the same to both streams.
func (w *watches) both(do func(*watchStream) error) error {
	theirs := make(chan error, 1)
	go func() { theirs <- do(w.theirs) }()
	ours := do(w.ours)
	return errors.Join(ours, <-theirs)
}

// look waits for everything up to revision, compares what was heard since the last look, and forgets it.
func (w *watches) look(revision int64) (*difference, error) {
	if err := w.both(func(stream *watchStream) error { return stream.catchUp(revision) }); err != nil {
		return nil, err
	}
	found := w.compare()
	w.ours.forget()
	w.theirs.forget()
	return found, nil
}

func (w *watches) compare() *difference {
	if found := firstDifference("refusals", w.ours.refusals, w.theirs.refusals); found != nil {
		return found
	}
	ids := slices.Sorted(maps.Keys(w.theirs.watchers))
	if own := slices.Sorted(maps.Keys(w.ours.watchers)); !slices.Equal(own, ids) {
		return &difference{"ids of watchers", fmt.Sprint(own), fmt.Sprint(ids)}
	}
	for _, id := range ids {
		ours, theirs := w.ours.watchers[id], w.theirs.watchers[id]
		if found := firstDifference(fmt.Sprintf("watcher %d", id), ours.notes, theirs.notes); found != nil {
			return found
		}
		if found := compareHistory(fmt.Sprintf("history of watcher %d", id), ours, theirs); found != nil {
			return found
		}
		if found := firstDifference(fmt.Sprintf("new events of watcher %d", id), ours.news, byRevision(theirs.news)); found != nil {
			return found
		}
	}
	return firstDifference("progress", []*pb.WatchResponse{w.ours.progress}, []*pb.WatchResponse{w.theirs.progress})
}

func compareHistory(what string, ours, theirs *watcher) *difference {
	found := firstDifference(what, ours.history, theirs.history)
	events := eventsOf(theirs.history)
	isLong := theirs.created-theirs.start >= 1000 || proto.Size(&pb.WatchResponse{Events: events}) > 128<<10
	if longHistory.applies(found != nil && isLong) {
		return firstDifference(what, eventsOf(ours.history), events)
	}
	return found
}

func eventsOf(responses []*pb.WatchResponse) (events []*mvccpb.Event) {
	for _, response := range responses {
		events = append(events, response.Events...)
	}
	return events
}

// byRevision is what Go sends if its watcher stays synced.
func byRevision(responses []*pb.WatchResponse) (split []*pb.WatchResponse) {
	for _, response := range responses {
		if !goFellBehind.applies(response.Events[0].Kv.ModRevision != response.Header.Revision) {
			split = append(split, response)
			continue
		}
		var part *pb.WatchResponse
		for _, event := range response.Events {
			if part.GetHeader().GetRevision() != event.Kv.ModRevision {
				part = &pb.WatchResponse{Header: proto.CloneOf(response.Header), WatchId: response.WatchId}
				part.Header.Revision = event.Kv.ModRevision
				split = append(split, part)
			}
			part.Events = append(part.Events, event)
		}
	}
	return split
}

// firstDifference compares two lists of messages.
func firstDifference[M proto.Message](what string, ours, theirs []M) *difference {
	for index := range max(len(ours), len(theirs)) {
		if index < len(ours) && index < len(theirs) && proto.Equal(ours[index], theirs[index]) {
			continue
		}
		show := func(messages []M) string {
			if index < len(messages) {
				return shown(messages[index])
			}
			return fmt.Sprintf("nothing after %d", len(messages))
		}
		return &difference{fmt.Sprintf("%s, number %d", what, index+1), show(ours), show(theirs)}
	}
	return nil
}

// watchCreate draws a watcher that starts in the past, now, or a little later.
func (d *dice) watchCreate() *pb.WatchCreateRequest {
	request := &pb.WatchCreateRequest{Key: d.key(), StartRevision: d.revision(), PrevKv: d.oneIn(2), Fragment: d.oneIn(4)}
	request.RangeEnd = d.rangeEnd(request.Key)
	if d.oneIn(4) {
		filter := pb.WatchCreateRequest_FilterType(d.enum(2))
		request.Filters = append(request.Filters, filter)
	}
	if d.oneIn(4) {
		request.WatchId = int64(d.IntN(8)) - 3
		if request.WatchId == noWatcher {
			request.WatchId = 0
		}
	}
	return request
}

// pastWatches are streams that end as soon as they have caught up.
type pastWatches [][]*pb.WatchCreateRequest

func (d *dice) pastWatches() pastWatches {
	streams := make(pastWatches, streamsPerStep)
	for index := range streams {
		for range 1 + d.IntN(4) {
			streams[index] = append(streams[index], d.watchCreate())
		}
	}
	return streams
}

func (s pastWatches) String() string {
	var texts []string
	for _, requests := range s {
		for _, request := range requests {
			texts = append(texts, "{"+shown(request)+"}")
		}
		texts = append(texts, "end of the stream")
	}
	return "watches from the past: " + strings.Join(texts, ", ")
}

func (s pastWatches) perform(r *run) (*difference, error) {
	found, errs := make([]*difference, len(s)), make([]error, len(s))
	inParallel(len(s), func(index int) {
		found[index], errs[index] = r.watchPast(s[index])
	})
	r.calls += len(s)
	for index := range s {
		if found[index] != nil || errs[index] != nil {
			return found[index], errs[index]
		}
	}
	return nil, nil
}

func (r *run) watchPast(requests []*pb.WatchCreateRequest) (*difference, error) {
	watches, err := r.pair.openWatches()
	if err != nil {
		return nil, err
	}
	defer watches.end()
	err = watches.both(func(stream *watchStream) error {
		for _, request := range requests {
			if err := stream.create(request); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if err := watches.anchor(); err != nil {
		return nil, err
	}
	return watches.look(r.state.revision)
}

// liveWatch changes who listens while the script goes on: it adds a watcher or takes one away.
type liveWatch struct {
	create *pb.WatchCreateRequest
	remove int64
}

func (d *dice) liveWatch() liveWatch {
	if d.IntN(liveMax) < d.state.watchers {
		return liveWatch{remove: int64(d.IntN(2 * liveMax))}
	}
	return liveWatch{create: d.watchCreate()}
}

func (l liveWatch) String() string {
	if l.create == nil {
		return fmt.Sprint("live watch: cancel ", l.remove)
	}
	return "live watch: create {" + shown(l.create) + "}"
}

func (l liveWatch) perform(r *run) (*difference, error) {
	if racingWatcher.applies(l.create == nil) {
		if found, err := r.look(); err != nil || found != nil {
			return found, err
		}
	}
	r.calls++
	err := r.live.both(func(stream *watchStream) error {
		var err error
		if l.create != nil {
			err = stream.create(l.create)
		} else {
			err = stream.remove(l.remove)
		}
		return errors.Join(err, stream.settle())
	})
	r.state.watchers = r.live.theirs.count()
	start := l.create.GetStartRevision()
	if err == nil && racingWatcher.applies(0 < start && start <= r.state.revision) {
		return r.look()
	}
	return nil, err
}
