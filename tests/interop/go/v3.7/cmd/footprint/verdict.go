package main

import (
	"fmt"
	"time"
)

const (
	// The quota and the volume that oxetcd gets, relative to what Go etcd needed.
	headroom = 1.1
	// The most bytes in use after a compaction, relative to Go's.
	inUseRatioMax = 1.05
	// The most growth from scale 1, relative to that of the data.
	growthRatioMax = 1.1
)

func limitsFrom(needed usage, requestCost int) limits {
	return limits{quota: int(headroom * float64(needed.file+requestCost)), volume: int(headroom * float64(needed.volume)), memory: needed.resident}
}

// A comparison is the runs of one plan. There is no tested run if the reference failed.
type comparison struct {
	plan              plan
	reference, tested outcome
	duration          time.Duration
	// Empty at scale 1.
	growth []ratio
}

// A ratio compares two numbers of bytes.
type ratio struct {
	name        string
	bytes, base int
}

func (r ratio) value() float64 {
	return float64(r.bytes) / float64(r.base)
}

func (r ratio) String() string {
	return fmt.Sprintf("%s %s/%s=%.2f", r.name, mebibytes(r.bytes), mebibytes(r.base), r.value())
}

func (c comparison) isComplete() bool {
	return c.reference.failure == nil && c.tested.failure == nil
}

func (c comparison) inUseRatio(n int) ratio {
	return ratio{"in use", c.tested.inUse[n].bytes, c.reference.inUse[n].bytes}
}

// worstInUse is the index of the compaction with the highest ratio. There must be one.
func (c comparison) worstInUse() (worst int) {
	for n := range c.tested.inUse {
		if c.inUseRatio(n).value() > c.inUseRatio(worst).value() {
			worst = n
		}
	}
	return worst
}

// ratios compares the tested server's peaks with the reference's.
func (c comparison) ratios() []ratio {
	if c.reference.failure != nil {
		return nil
	}
	tested, reference := c.tested.peak, c.reference.peak
	ratios := []ratio{
		{"file", tested.file, reference.file},
		{"volume", tested.volume, reference.volume},
		{"RSS", tested.resident, reference.resident},
		{"anonymous", tested.anonymous, reference.anonymous},
	}
	if len(c.tested.inUse) > 0 {
		ratios = append(ratios, c.inUseRatio(c.worstInUse()))
	}
	return ratios
}

// growthBetween compares the tested server's peaks at a large scale with those at scale 1, multiplied by the growth of the data.
func growthBetween(small, large comparison) []ratio {
	grown := func(bytes int) int {
		return int(float64(bytes) * float64(large.plan.dataBytes) / float64(small.plan.dataBytes))
	}
	before, after := small.tested.peak, large.tested.peak
	return []ratio{
		{"file growth", after.file, grown(before.file)},
		{"volume growth", after.volume, grown(before.volume)},
		{"anonymous growth", after.anonymous, grown(before.anonymous)},
	}
}

// violations is empty if the plan passed.
func (c comparison) violations() (found []error) {
	if c.reference.failure != nil {
		return []error{fmt.Errorf("nothing was compared, because Go etcd failed %d times: %w", referenceAttempts, c.reference.failure)}
	}
	if c.tested.failure != nil {
		found = append(found, c.tested.failure)
	}
	for n, actual := range c.tested.contents {
		if expected := c.reference.contents[n]; actual != expected {
			found = append(found, memberError{memberName(n), fmt.Errorf("%s has %v, but Go etcd has %v", memberName(n), actual, expected)})
		}
	}
	if len(c.tested.inUse) > 0 {
		worst := c.worstInUse()
		if r, at := c.inUseRatio(worst), c.tested.inUse[worst]; r.value() > inUseRatioMax {
			found = append(found, memberError{at.member, fmt.Errorf("step %d: %s has %d bytes in use after the compaction, %.3f times Go's %d",
				at.step, at.member, r.bytes, r.value(), r.base)})
		}
	}
	for _, r := range c.growth {
		if r.value() > growthRatioMax {
			found = append(found, fmt.Errorf("%s is %.3f times that of the data", r.name, r.value()))
		}
	}
	return found
}
