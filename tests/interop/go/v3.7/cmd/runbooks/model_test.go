package main

import (
	"maps"
	"slices"
	"testing"
)

func TestTheModelAcceptsOnlyWhatTheWritesAllow(t *testing.T) {
	m := model{}
	m.record("kept", "1", true)
	m.record("deleted", "1", true)
	m.record("deleted", absent, true)
	m.record("doubtful", "1", false)
	for name, c := range map[string]struct {
		served  map[string]string
		isRight bool
	}{
		"without the unacknowledged write": {map[string]string{"kept": "1"}, true},
		"with it":                          {map[string]string{"kept": "1", "doubtful": "1"}, true},
		"a lost write":                     {map[string]string{}, false},
		"another value":                    {map[string]string{"kept": "2"}, false},
		"a lost delete":                    {map[string]string{"kept": "1", "deleted": "1"}, false},
		"a key from elsewhere":             {map[string]string{"kept": "1", "foreign": "1"}, false},
	} {
		if err := m.check(c.served); (err == nil) != c.isRight {
			t.Errorf("%s: %v", name, err)
		}
	}
	if settled := m.settled(); !slices.Equal(settled, []string{"kept"}) {
		t.Errorf("settled: %v", settled)
	}
}

func TestACopyOfTheModelRejectsLaterWritesAndEitherAllowsThem(t *testing.T) {
	m := model{}
	m.record("old", "1", true)
	saved := maps.Clone(m)
	m.record("new", "1", true)
	before, after := map[string]string{"old": "1"}, map[string]string{"old": "1", "new": "1"}
	if saved.check(before) != nil || saved.check(after) == nil {
		t.Errorf("the copy is %v", saved)
	}
	if both := either(saved, m); both.check(before) != nil || both.check(after) != nil || both.check(nil) == nil {
		t.Errorf("the union is %v", both)
	}
}
