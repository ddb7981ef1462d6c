package main

import (
	"fmt"
	"maps"
	"slices"
)

// absent is the value of a key that does not exist.
const absent = ""

// A model gives the values that each key may have. Any other key must be absent.
type model map[string][]string

func (m model) allowed(key string) []string {
	if values, ok := m[key]; ok {
		return values
	}
	return []string{absent}
}

// record notes a put, or a delete if `value` is absent. One that was not acknowledged may take effect at any time, or never.
func (m model) record(key, value string, isAcknowledged bool) {
	if isAcknowledged {
		m[key] = []string{value}
	} else {
		m[key] = slices.Concat(m.allowed(key), []string{value})
	}
}

// settled lists the keys that certainly exist and that no earlier write can still change.
func (m model) settled() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(m)), func(key string) bool { return len(m[key]) > 1 || m[key][0] == absent })
}

// either allows each key the values of both models.
func either(a, b model) model {
	union := model{}
	for _, m := range []model{a, b} {
		for key := range m {
			union[key] = slices.Compact(slices.Sorted(slices.Values(slices.Concat(a.allowed(key), b.allowed(key)))))
		}
	}
	return union
}

// check compares all keys of a linearizable read with the model.
func (m model) check(served map[string]string) error {
	for _, key := range slices.Concat(slices.Sorted(maps.Keys(m)), slices.Sorted(maps.Keys(served))) {
		if !slices.Contains(m.allowed(key), served[key]) {
			return fmt.Errorf("%s is %q instead of one of %q", key, served[key], m.allowed(key))
		}
	}
	return nil
}
