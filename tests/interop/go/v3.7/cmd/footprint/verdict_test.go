package main

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

func passing() comparison {
	run := func() outcome {
		return outcome{
			peak:     usage{file: 1000, volume: 1000, resident: 1000, anonymous: 1000},
			inUse:    []reading{{1, "m0", 1000}, {2, "m1", 1000}, {3, "m2", 1000}},
			contents: make([]content, clusterSize),
		}
	}
	return comparison{plan: plan{dataBytes: 100}, reference: run(), tested: run()}
}

func TestEachViolationFailsASeed(t *testing.T) {
	grown := func(peak usage) func(*comparison) {
		return func(c *comparison) {
			c.plan.dataBytes, c.tested.peak = 1000, peak
			c.growth = growthBetween(passing(), *c)
		}
	}
	for n, test := range []struct {
		change func(*comparison)
		want   string
	}{
		{func(c *comparison) { c.tested.inUse[1].bytes = 1050 }, ""},
		{func(c *comparison) { c.tested.inUse[1].bytes = 1051 }, "step 2: m1 has 1051 bytes in use"},
		{func(c *comparison) { c.tested.failure = errors.New("alarm") }, "alarm"},
		{func(c *comparison) { c.reference.failure = errors.New("timeout") }, "Go etcd failed"},
		{func(c *comparison) { c.tested.contents[2].checksum++ }, "m2 has revision"},
		{grown(usage{file: 11_000, volume: 11_000, anonymous: 11_000}), ""},
		{grown(usage{file: 11_001}), "file growth"},
		{grown(usage{volume: 11_001}), "volume growth"},
		{grown(usage{anonymous: 11_001}), "anonymous growth"},
	} {
		c := passing()
		test.change(&c)
		if found := c.violations(); (len(found) == 0) != (test.want == "") || !strings.Contains(fmt.Sprint(found), test.want) {
			t.Errorf("case %d: got %v, want %q", n, found, test.want)
		}
	}
}

func TestOnlyQuotaAndVolumeGetHeadroom(t *testing.T) {
	got := limitsFrom(usage{file: 900, volume: 2000, resident: 3000, anonymous: 1}, 100)
	if want := (limits{quota: 1100, volume: 2200, memory: 3000}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
