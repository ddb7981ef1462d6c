package main

import (
	"fmt"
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
}

func (r *report) add(p plan, theirs, ours outcome, logs string) {
	r.Lock()
	defer r.Unlock()
	r.seeds++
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
	return fmt.Sprintf("%d seeds, %d failed; Go etcd ended right in %d", r.seeds, len(r.failed), r.goRight)
}

func (r *report) failure() error {
	if len(r.failed) > 0 {
		return fmt.Errorf("these seeds failed: %v", r.failed)
	}
	if r.seeds >= seedsForVacuity && 2*r.goRight < r.seeds {
		return fmt.Errorf("the run shows too little: Go etcd ended right in only %d of %d seeds", r.goRight, r.seeds)
	}
	return nil
}
