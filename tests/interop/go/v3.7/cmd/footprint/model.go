package main

import (
	"maps"
	"slices"
	"strings"
)

const (
	// What the backend stores for a revision in addition to key and value, roughly.
	revisionOverhead = 50
	// The final read is split into ranges of about this size, because one large response would raise Go's peak memory.
	rangeBytes = 256 * kib
)

// A model tracks the bytes that a planned workload stores.
type model struct {
	live map[string]int
	// Live data plus the history since the last compaction, and its maximum.
	stored, peak int
}

// apply takes a put or a deletion.
func (m *model) apply(o operation) {
	size := revisionOverhead + len(o.key) + len(o.value)
	if o.value != nil {
		m.live[o.key] = size
	} else if _, exists := m.live[o.key]; exists {
		delete(m.live, o.key)
	} else {
		return
	}
	m.stored += size
	m.peak = max(m.peak, m.stored)
}

func (m *model) deletePrefix(prefix string) {
	for key := range m.live {
		if strings.HasPrefix(key, prefix) {
			m.apply(operation{key: key})
		}
	}
}

func (m *model) compact() {
	m.stored = 0
	for _, size := range m.live {
		m.stored += size
	}
}

// rangeBounds splits the whole key space. The first and the last bound are "\x00", which stands for no bound.
func (m *model) rangeBounds() []string {
	bounds, bytes := []string{"\x00"}, 0
	for _, key := range slices.Sorted(maps.Keys(m.live)) {
		if bytes >= rangeBytes {
			bounds, bytes = append(bounds, key), 0
		}
		bytes += m.live[key]
	}
	return append(bounds, "\x00")
}
