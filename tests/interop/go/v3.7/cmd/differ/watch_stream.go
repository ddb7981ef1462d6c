package main

import (
	"context"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

const (
	// progressPause is the time between two requests for progress: one is answered only if all watchers are up to date.
	progressPause = 10 * time.Millisecond
	// messagesKept is more than a stream gets between two looks at it. It must be read without pause: a watcher that
	// falls behind can be cancelled by a compaction.
	messagesKept = 1 << 16
	// noWatcher stands for no watcher in answers.
	noWatcher = -1
)

// watchStream is one stream of watches on a member, and what it has delivered.
type watchStream struct {
	stream   pb.Watch_WatchClient
	end      context.CancelFunc
	received chan *pb.WatchResponse
	// err is why received was closed.
	err error
	// starts has the first revision that each watcher wants whose creation is not answered yet, and cancels counts the
	// cancellations of which that is true.
	starts  []int64
	cancels int
	// progress is the newest progress notification.
	progress *pb.WatchResponse
	// watchers has those that were created, by their ids.
	watchers map[int64]*watcher
	refusals []*pb.WatchResponse
}

// watcher is what one watcher was sent.
type watcher struct {
	// history has the responses with events from before its creation, and news those with later ones.
	notes, history, news []*pb.WatchResponse
	// created is the revision at its creation.
	created int64
	// start is the first revision that is wanted, and isTaken is true until the client gives the id back.
	start   int64
	isTaken bool
	// last is the revision of the last event, and isSplit whether the next message may go on with it.
	last    int64
	isSplit bool
}

func openWatchStream(m *member) (*watchStream, error) {
	ctx, end := context.WithCancel(context.Background())
	stream, err := pb.NewWatchClient(m.connection).Watch(ctx)
	if err != nil {
		end()
		return nil, err
	}
	w := &watchStream{
		stream: stream, end: end,
		received: make(chan *pb.WatchResponse, messagesKept),
		watchers: map[int64]*watcher{},
	}
	go w.listen()
	return w, nil
}

func (w *watchStream) listen() {
	defer close(w.received)
	for {
		response, err := w.stream.Recv()
		if err != nil {
			w.err = err
			return
		}
		w.received <- response
	}
}

func (w *watchStream) create(request *pb.WatchCreateRequest) error {
	w.starts = append(w.starts, request.StartRevision)
	return w.stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: request}})
}

// remove cancels a watcher; nobody answers if there is none with this id.
func (w *watchStream) remove(id int64) error {
	if watcher := w.watchers[id]; watcher != nil && watcher.isTaken {
		watcher.isTaken = false
		w.cancels++
	}
	request := &pb.WatchCancelRequest{WatchId: id}
	return w.stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: request}})
}

// settle waits until all requests are answered.
func (w *watchStream) settle() error {
	return w.until(w.isSettled, func() error { return nil })
}

func (w *watchStream) isSettled() bool { return len(w.starts) == 0 && w.cancels == 0 }

// catchUp waits until all events up to revision are there. At least one watcher must be left that does not start later.
func (w *watchStream) catchUp(revision int64) error {
	if err := w.settle(); err != nil {
		return err
	}
	for id, watcher := range w.watchers {
		if watcher.start > revision {
			if err := w.remove(id); err != nil { // as long as it waits no progress is told
				return err
			}
		}
	}
	w.progress = nil // an earlier notification says nothing of a new watcher's history
	isThere := func() bool { return w.isSettled() && w.progress.GetHeader().GetRevision() >= revision }
	return w.until(isThere, func() error {
		request := &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}
		return w.stream.Send(&pb.WatchRequest{RequestUnion: request})
	})
}

// count is the number of watchers.
func (w *watchStream) count() int {
	count := 0
	for _, watcher := range w.watchers {
		if watcher.isTaken {
			count++
		}
	}
	return count
}

// forget drops what was heard, but not who listens.
func (w *watchStream) forget() {
	w.refusals = nil
	for id, watcher := range w.watchers {
		watcher.notes, watcher.history, watcher.news = nil, nil, nil
		if !watcher.isTaken {
			delete(w.watchers, id)
		}
	}
}

// until takes messages until isDone, and calls remind now and then.
func (w *watchStream) until(isDone func() bool, remind func() error) error {
	timeout, reminder := time.After(callTimeout), time.NewTicker(progressPause)
	defer reminder.Stop()
	for !isDone() {
		select {
		case response, ok := <-w.received:
			if !ok {
				return fmt.Errorf("the watch stream ended: %w", w.err)
			}
			if err := w.take(response); err != nil {
				return err
			}
		case <-reminder.C:
			if err := remind(); err != nil {
				return err
			}
		case <-timeout:
			return fmt.Errorf("a watch stream is not up to date after %v: %d answers to come, progress at %d",
				callTimeout, len(w.starts)+w.cancels, w.progress.GetHeader().GetRevision())
		}
	}
	return nil
}

func (w *watchStream) take(response *pb.WatchResponse) error {
	if response.Created {
		return w.takeCreated(response)
	}
	if response.WatchId == noWatcher {
		progressTiming.applies(w.progress != nil)
		w.progress = response
		return nil
	}
	watcher := w.watchers[response.WatchId]
	if watcher == nil {
		return fmt.Errorf("a message for a watcher that was not created: %v", response)
	}
	if !response.Canceled {
		return watcher.take(response)
	}
	watcher.notes = append(watcher.notes, response)
	if response.CompactRevision != 0 {
		return w.remove(response.WatchId) // until then no progress is told
	}
	w.cancels--
	return nil
}

func (w *watchStream) takeCreated(response *pb.WatchResponse) error {
	if len(w.starts) == 0 {
		return fmt.Errorf("a watcher that nobody asked for: %v", response)
	}
	start := w.starts[0]
	w.starts = w.starts[1:]
	if response.Canceled {
		w.refusals = append(w.refusals, response)
		return nil
	}
	created := w.watchers[response.WatchId]
	if created == nil {
		created = &watcher{}
		w.watchers[response.WatchId] = created
	}
	*created = watcher{
		notes: append(created.notes, response), history: created.history, news: created.news,
		created: response.GetHeader().GetRevision(), start: start, isTaken: true,
	}
	return nil
}

// take checks what holds for the events of every watcher: in order, and those of a revision in one message.
func (w *watcher) take(response *pb.WatchResponse) error {
	for index, event := range response.Events {
		revision := event.Kv.ModRevision
		if revision < w.last || (index == 0 && revision == w.last && !w.isSplit) {
			return fmt.Errorf("an event of revision %d after one of %d: %v", revision, w.last, response)
		}
		w.last = revision
	}
	if len(response.Events) == 0 {
		return fmt.Errorf("a message without events for a watcher: %v", response)
	}
	if w.last <= w.created {
		w.history = append(w.history, response)
	} else {
		w.news = append(w.news, response)
	}
	w.isSplit = response.Fragment
	return nil
}
