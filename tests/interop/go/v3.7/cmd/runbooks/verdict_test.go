package main

import (
	"errors"
	"testing"
)

func TestASeedFailsIfOxetcdIsUnsafeOrServesLessThanGo(t *testing.T) {
	p := plan{steps: []step{{action: bootstrap}, {action: wipe}, {action: restart}, {action: loseQuorum}}}
	right := outcome{step: len(p.steps)}
	stuck := func(step int, serving ...string) outcome {
		return outcome{step: step, err: errors.New("outage"), serving: serving}
	}
	unsafe := outcome{step: 2, err: errors.New("wrong data"), isViolation: true}
	for name, c := range map[string]struct {
		theirs, ours outcome
		isFailure    bool
	}{
		"both right":                       {right, right, false},
		"doctor wrong about Go etcd":       {outcome{step: 4, ofDoctor: errors.New("healthy")}, right, true},
		"doctor wrong about oxetcd":        {right, outcome{step: 4, ofDoctor: errors.New("healthy")}, true},
		"only oxetcd right":                {stuck(1), right, false},
		"only Go right":                    {right, stuck(2, "m0", "m1"), true},
		"Go gets further":                  {stuck(2), stuck(1, "m0", "m1"), true},
		"oxetcd gets further":              {stuck(1, "m0"), stuck(2), false},
		"the same members serve":           {stuck(1, "m0", "m1"), stuck(1, "m0", "m1"), false},
		"Go serves on another member":      {stuck(1, "m0", "m2"), stuck(1, "m0", "m1"), true},
		"wrong data after Go's outage":     {stuck(1), unsafe, true},
		"wrong data in both":               {unsafe, unsafe, true},
		"no recovery from the lost quorum": {stuck(1), stuck(3), true},
	} {
		if reason := judge(p, c.theirs, c.ours); (reason != "") != c.isFailure {
			t.Errorf("%s: the verdict is %q", name, reason)
		}
	}
}

func TestARunFailsForAFailedSeedOrIfGoIsSeldomRight(t *testing.T) {
	for _, c := range []struct {
		seeds, goRight int
		failed         []uint64
		isFailure      bool
	}{{10, 5, nil, false}, {10, 4, nil, true}, {9, 0, nil, false}, {10, 10, []uint64{3}, true}} {
		r := report{seeds: c.seeds, goRight: c.goRight, failed: c.failed}
		if err := r.failure(); (err != nil) != c.isFailure {
			t.Errorf("%v: %v", &r, err)
		}
	}
}
