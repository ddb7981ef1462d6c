// The checker: writes, watch events and lists must describe the same sequence of changes.

package main

import (
	"errors"
	"fmt"
	"time"
)

type changeKind string

const (
	added    changeKind = "ADDED"
	modified changeKind = "MODIFIED"
	deleted  changeKind = "DELETED"
)

type value struct {
	Generation int    `json:"generation,string"` // 1 on creation, and one more with each update.
	WriteID    string `json:"write-id"`
}

type state struct {
	revision int64
	value
}

type change struct {
	kind changeKind
	name string // Never reused after a deletion.
	state
	at time.Time // When the write was sent, or the watch event received.
}

// id is the same for a write and its watch event.
func (c change) id() string {
	if c.kind == deleted {
		return fmt.Sprint(c.kind, " ", c.name)
	}
	return fmt.Sprint(c.kind, " ", c.name, " ", c.value)
}

type outcome int

const (
	acknowledged outcome = iota
	rejected
	unknown // It may or may not have been applied.
)

type write struct {
	change
	outcome outcome
}

type list struct {
	revision  int64
	notBefore int64 // The newest revision acknowledged before the request.
	objects   map[string]state
}

type history struct {
	ttl                time.Duration // Zero if objects do not expire.
	newestAcknowledged int64
	writes             []write
	watched            []change
	lists              []list
}

func (h *history) verify() error {
	err := errors.Join(h.verifyOrder(), h.verifyWrites())
	for _, l := range h.lists {
		if err == nil {
			err = h.verifyList(l)
		}
	}
	return err
}

func (h *history) verifyOrder() error {
	var last change
	generations := map[string]int{}
	for _, c := range h.watched {
		sameLease := h.ttl > 0 && c.kind == deleted && last.kind == deleted && c.revision == last.revision
		if c.revision <= last.revision && !sameLease {
			return fmt.Errorf("watch out of order: revision %d after %d", c.revision, last.revision)
		}
		want := generations[c.name]
		if c.kind == deleted {
			delete(generations, c.name)
		} else {
			want++
			generations[c.name] = want
		}
		if c.Generation != want {
			return fmt.Errorf("%s at revision %d has generation %d, want %d", c.name, c.revision, c.Generation, want)
		}
		last = c
	}
	return nil
}

func (h *history) verifyWrites() error {
	unmatched, created := map[string]change{}, map[string]time.Time{}
	for _, c := range h.watched {
		unmatched[c.id()] = c
	}
	for _, w := range h.writes {
		c, seen := unmatched[w.id()]
		delete(unmatched, w.id())
		switch {
		case w.outcome == acknowledged && !seen:
			return fmt.Errorf("acknowledged write is lost or missing from the watch: %s", w.id())
		// The response to a delete has no revision.
		case w.outcome == acknowledged && w.kind != deleted && w.revision != c.revision:
			return fmt.Errorf("%s was acknowledged at revision %d but watched at %d", w.id(), w.revision, c.revision)
		case w.outcome == rejected && seen:
			return fmt.Errorf("rejected write was applied: %s", w.id())
		case w.kind == added:
			created[w.name] = w.at
		}
	}
	for id, c := range unmatched {
		if c.kind != deleted || h.ttl == 0 {
			return fmt.Errorf("no client requested %s at revision %d", id, c.revision)
		}
		if age := c.at.Sub(created[c.name]); age < h.ttl {
			return fmt.Errorf("%s expired after %s, before its TTL of %s", c.name, age, h.ttl)
		}
	}
	return nil
}

// verifyList compares a list with the watch events up to its revision.
func (h *history) verifyList(l list) error {
	if l.revision < l.notBefore {
		return fmt.Errorf("stale list at revision %d after %d was acknowledged", l.revision, l.notBefore)
	}
	want := map[string]state{}
	for _, c := range h.watched {
		if c.revision > l.revision {
			break
		}
		want[c.name] = c.state
		if c.kind == deleted {
			delete(want, c.name)
		}
	}
	for _, names := range []map[string]state{want, l.objects} {
		for name := range names {
			if got := l.objects[name]; got != want[name] {
				return fmt.Errorf("list at revision %d differs from the watch: %s is %v, want %v", l.revision, name, got, want[name])
			}
		}
	}
	return nil
}
