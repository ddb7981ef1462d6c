package main

import (
	"fmt"
	"maps"
	"slices"
	"sync"
)

// With fewer seeds, Go etcd may fail half of them by chance.
const seedsForVacuity = 10

// A report prints each seed's result and counts them.
type report struct {
	sync.Mutex
	seeds, goRight int
	failed         []uint64
	// For Go etcd and for oxetcd.
	tallies [2]tally
}

// A tally counts doctor's verdicts and advice, by a description.
type tally map[string]int

func (t tally) count(what string) { t[what]++ }

func (r *report) add(p plan, theirs, ours outcome, logs string) {
	r.Lock()
	defer r.Unlock()
	r.seeds++
	for n, o := range []outcome{theirs, ours} {
		if r.tallies[n] == nil {
			r.tallies[n] = tally{}
		}
		for what, count := range o.tally {
			r.tallies[n][what] += count
		}
	}
	if theirs.isRight() {
		r.goRight++
	}
	reason := judge(p, theirs, ours)
	if reason == "" {
		fmt.Printf("seed %d passed: Go etcd %v; oxetcd %v\n", p.seed, theirs, ours)
		return
	}
	r.failed = append(r.failed, p.seed)
	slices.Sort(r.failed)
	fmt.Printf("FAILED %v\n  %s\n  Go etcd: %v\n  oxetcd: %v\n  logs: %s\n  repeat: OXETCD_BIN=%s cargo xtask runbooks --seed %d --count 1\n",
		p, reason, theirs, ours, logs, *bin, p.seed)
}

func (r *report) String() string {
	text := "Go etcd  oxetcd\n"
	both := slices.AppendSeq(slices.Collect(maps.Keys(r.tallies[0])), maps.Keys(r.tallies[1]))
	for _, what := range slices.Compact(slices.Sorted(slices.Values(both))) {
		text += fmt.Sprintf("%7d %7d  %s\n", r.tallies[0][what], r.tallies[1][what], what)
	}
	return text + fmt.Sprintf("%d seeds, %d failed; Go etcd ended right in %d", r.seeds, len(r.failed), r.goRight)
}

func (r *report) failure() error {
	if len(r.failed) > 0 {
		return fmt.Errorf("these seeds failed: %v", r.failed)
	}
	if r.seeds >= seedsForVacuity && 2*r.goRight < r.seeds {
		return fmt.Errorf("the run shows too little: Go etcd ended right in only %d of %d seeds", r.goRight, r.seeds)
	}
	for _, t := range r.tallies {
		// A doctor that never says so would pass every seed.
		if healthy := t["sound clusters called healthy"]; r.seeds >= seedsForVacuity && len(t) > 0 && healthy < r.seeds {
			return fmt.Errorf("the run shows too little: doctor called only %d sound clusters healthy in %d seeds", healthy, r.seeds)
		}
	}
	return nil
}
