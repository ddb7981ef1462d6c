// Requests for one resource type, recorded in its history.

package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"
)

const namespace = "/api/v1/namespaces/default"

// An object has only metadata, which makes it a valid ConfigMap, Secret and Event.
type object struct {
	Metadata struct {
		Name        string `json:"name"`
		Revision    int64  `json:"resourceVersion,string,omitempty"`
		Annotations struct {
			value
			Padding string `json:"padding"`
		} `json:"annotations"`
	} `json:"metadata"`
}

func (o object) state() state { return state{o.Metadata.Revision, o.Metadata.Annotations.value} }

type resource struct {
	api  *apiServer
	name string

	mutex   sync.Mutex
	history history
	counts  map[counter]int
}

func (r *resource) path() string { return namespace + "/" + r.name }

func (r *resource) locked(action func()) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	action()
}

// write creates, deletes or updates an object; an update is a compare-and-swap on previous.
func (r *resource) write(kind changeKind, name string, previous state) (state, error) {
	w := write{change: change{kind: kind, name: name, at: time.Now()}}
	var request, response object
	request.Metadata.Name, request.Metadata.Revision = name, previous.revision
	request.Metadata.Annotations.Padding = strings.Repeat("x", 1024)
	request.Metadata.Annotations.value = value{previous.Generation + 1, rand.Text()}
	var err error
	var count counter
	switch kind {
	case added:
		count, err = creates, r.api.do(http.MethodPost, r.path(), request, &response)
	case modified:
		count, err = updates, r.api.do(http.MethodPut, r.path()+"/"+name, request, &response)
	case deleted:
		count, err = deletes, r.api.do(http.MethodDelete, r.path()+"/"+name, nil, nil)
	}
	w.state = state{response.Metadata.Revision, request.state().value}
	if hasStatus(err, http.StatusConflict) {
		w.outcome, count = rejected, conflicts
	} else if err != nil {
		w.outcome, count = unknown, failures
		progress("  a write to %s/%s failed: %v", r.name, name, err)
	}
	r.locked(func() {
		r.history.writes = append(r.history.writes, w)
		r.history.newestAcknowledged = max(r.history.newestAcknowledged, w.revision)
		r.counts[count]++
	})
	return w.state, err
}

// list reads all objects, page by page.
func (r *resource) list() (list, error) {
	l := list{objects: map[string]state{}}
	r.locked(func() { l.notBefore = r.history.newestAcknowledged })
	for token := ""; ; {
		var page struct {
			Metadata struct {
				Revision int64 `json:"resourceVersion,string"`
				Continue string
			}
			Items []object
		}
		if err := r.api.do(http.MethodGet, r.path()+"?limit=20&continue="+url.QueryEscape(token), nil, &page); err != nil {
			return l, err
		}
		if token == "" {
			l.revision = page.Metadata.Revision
		} else {
			r.locked(func() { r.counts[continuations]++ })
		}
		for _, item := range page.Items {
			if _, seen := l.objects[item.Metadata.Name]; seen {
				check(fmt.Errorf("a list of %s has %s twice", r.name, item.Metadata.Name))
			}
			l.objects[item.Metadata.Name] = item.state()
		}
		if token = page.Metadata.Continue; token == "" {
			r.locked(func() { r.history.lists = append(r.history.lists, l) })
			return l, nil
		}
	}
}

// watch records every change after revision. It resumes like an informer, but having to relist fails the run.
func (r *resource) watch(ctx context.Context, revision int64) {
	for {
		err := r.readWatch(ctx, &revision)
		if ctx.Err() != nil {
			return
		}
		if hasStatus(err, http.StatusGone) {
			check(fmt.Errorf("the watch of %s cannot resume at revision %d: %w", r.name, revision, err))
		}
		progress("  resuming the watch of %s: %v", r.name, err)
		time.Sleep(time.Second)
	}
}

func (r *resource) readWatch(ctx context.Context, revision *int64) error {
	stream, err := r.api.open(ctx, http.MethodGet, fmt.Sprint(r.path(), "?watch=true&resourceVersion=", *revision), nil)
	if err != nil {
		return err
	}
	defer stream.Close()
	for decoder := json.NewDecoder(stream); ; {
		var event struct {
			Type   changeKind
			Object struct {
				object
				statusError
			}
		}
		if err := decoder.Decode(&event); err != nil {
			return err
		}
		if event.Type == "ERROR" {
			return event.Object.statusError
		}
		c := change{event.Type, event.Object.Metadata.Name, event.Object.state(), time.Now()}
		*revision = c.revision
		r.locked(func() {
			r.history.watched = append(r.history.watched, c)
			r.counts[watchEvents]++
			if c.kind == deleted && r.history.ttl > 0 {
				r.counts[expiries]++
			}
		})
	}
}
