package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"
)

const (
	// How often Go etcd may try a workload.
	referenceAttempts = 3
	// Go's volume at scale 1, which is sparse and far larger than it needs.
	referenceVolumeBytes = 2048 * mib
)

// A comparer runs seeds on both servers.
type comparer struct {
	reference, tested program
	report            *report
}

// compareSeed returns only errors of the harness. Those of the servers go into the report.
func (c comparer) compareSeed(ctx context.Context, seed uint64) error {
	small, err := c.compare(ctx, draw(seed, 1))
	if err != nil {
		return err
	}
	if err := c.publish(small, small.violations()); err != nil {
		return err
	}
	if *scale > 1 {
		large, err := c.compare(ctx, draw(seed, *scale))
		if err != nil {
			return err
		}
		if small.isComplete() && large.isComplete() {
			large.growth = growthBetween(small, large)
		}
		if err := c.publish(large, large.violations()); err != nil {
			return err
		}
	}
	return c.report.seedDone()
}

func (c comparer) compare(ctx context.Context, work plan) (result comparison, err error) {
	began := time.Now()
	result.plan = work
	if result.reference, err = c.measureReference(ctx, work); err != nil {
		return result, err
	}
	if result.reference.failure == nil {
		result.tested, err = execute(ctx, work, c.tested, limitsFrom(result.reference.peak, work.requestCost))
	}
	if err != nil {
		return result, errors.Join(err, os.RemoveAll(result.reference.logs))
	}
	result.duration = time.Since(began)
	return result, nil
}

// measureReference returns the first run that Go etcd completes, or else the last.
func (c comparer) measureReference(ctx context.Context, work plan) (outcome, error) {
	for attempt := 1; ; attempt++ {
		result, err := execute(ctx, work, c.reference, limits{volume: referenceVolumeBytes * work.scale})
		if err != nil || result.failure == nil || attempt == referenceAttempts {
			return result, err
		}
		c.report.addRepetition(work, result)
	}
}

// publish keeps the server logs only of a failure.
func (c comparer) publish(result comparison, violations []error) error {
	c.report.add(result, violations)
	if len(violations) > 0 {
		return nil
	}
	if err := errors.Join(os.RemoveAll(result.reference.logs), os.RemoveAll(result.tested.logs)); err != nil {
		return fmt.Errorf("removing the server logs: %w", err)
	}
	return nil
}
