package main

import (
	"strings"
	"testing"
	"time"
)

func validHistory() *history {
	h := &history{watched: []change{
		{kind: added, name: "a", state: state{2, value{1, "w"}}},
		{kind: added, name: "b", state: state{3, value{1, "x"}}},
		{kind: modified, name: "a", state: state{4, value{2, "y"}}},
		{kind: deleted, name: "b", state: state{5, value{1, "x"}}},
	}}
	for _, c := range h.watched {
		h.writes = append(h.writes, write{c, acknowledged})
	}
	h.lists = []list{{revision: 5, notBefore: 4, objects: map[string]state{"a": h.watched[2].state}}}
	return h
}

func TestCheckerFindsEachPlantedFault(t *testing.T) {
	if err := validHistory().verify(); err != nil {
		t.Fatal(err)
	}
	for want, plant := range map[string]func(*history){
		"write is lost":        func(h *history) { h.watched = h.watched[:3] },
		"revision 2 after 3":   func(h *history) { h.watched[0], h.watched[1] = h.watched[1], h.watched[0] },
		"revision 5 after 5":   func(h *history) { h.watched = append(h.watched, h.watched[3]) },
		"generation 1, want 2": func(h *history) { h.watched[2].Generation, h.writes[2].Generation = 1, 1 },
		"but watched at 4":     func(h *history) { h.writes[2].revision = 9 },
		"rejected write":       func(h *history) { h.writes[2].outcome = rejected },
		"no client requested":  func(h *history) { h.writes = h.writes[:3] },
		"before its TTL":       func(h *history) { h.writes, h.ttl = h.writes[:3], time.Second },
		"stale list":           func(h *history) { h.lists[0].notBefore = 6 },
		"watch: a is":          func(h *history) { delete(h.lists[0].objects, "a") },
		"watch: b is":          func(h *history) { h.lists[0].objects["b"] = h.watched[1].state },
	} {
		h := validHistory()
		plant(h)
		if err := h.verify(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}
