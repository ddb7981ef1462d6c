package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"
)

const (
	// At scale 1. It only ends a hang.
	stepTimeout = 2 * time.Minute
	// How long after a failed request a member's exit or alarm counts as its cause.
	diagnosisTime = 500 * time.Millisecond
)

// limits are in bytes, for each member. A quota or memory of zero is no limit.
type limits struct{ quota, volume, memory int }

// A reading is a member's dbSizeInUse after the compaction of a step.
type reading struct {
	step   int
	member string
	bytes  int
}

// An outcome is what one server did with a plan.
type outcome struct {
	// The highest of any member.
	peak     usage
	inUse    []reading
	contents []content
	// How many snapshots the members installed.
	snapshots int
	// Why the run stopped early.
	failure error
	// The directory of the server logs.
	logs string
}

// execute runs a plan on a new cluster. An error is the harness's; the server's is in the outcome.
func execute(ctx context.Context, work plan, p program, given limits) (result outcome, err error) {
	if err := os.MkdirAll(*directory, 0o755); err != nil {
		return result, err
	}
	if result.logs, err = os.MkdirTemp(*directory, fmt.Sprintf("seed-%d-scale-%d-%s-", work.seed, work.scale, p.name)); err != nil {
		return result, err
	}
	runCtx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	c := newCluster(p, given, result.logs, abort)
	if err = c.start(result.logs, given); err == nil {
		result.failure = c.runSteps(runCtx, work)
	}
	for _, m := range c.members {
		err = errors.Join(err, m.release())
		result.peak = result.peak.max(m.peaks.highest)
		log, _ := os.ReadFile(m.logPath)
		result.snapshots += strings.Count(string(log), `"applied snapshot"`)
	}
	if ctx.Err() != nil {
		return result, errors.Join(context.Cause(ctx), os.RemoveAll(result.logs))
	}
	if result.failure == nil {
		// A member may have exited after its last response.
		result.failure = context.Cause(runCtx)
	}
	result.inUse, result.contents = c.inUse, c.contents
	return result, err
}

func (c *cluster) start(directory string, given limits) error {
	for _, m := range c.members {
		if err := m.provision(directory, given); err != nil {
			return err
		}
	}
	for _, m := range c.members {
		if err := m.start(); err != nil {
			return err
		}
	}
	return nil
}

func (c *cluster) runSteps(ctx context.Context, work plan) error {
	for n, s := range work.steps {
		c.step = n + 1
		if err := c.runStep(ctx, s, stepTimeout*time.Duration(work.scale)); err != nil {
			return fmt.Errorf("step %d (%v): %w", c.step, s, c.diagnose(ctx, err))
		}
	}
	return nil
}

func (c *cluster) runStep(ctx context.Context, s step, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := s.run(ctx, c); err != nil {
		return err
	}
	return c.inspect(ctx)
}

// diagnose prefers a member's exit or alarm to the failed request that followed from it.
func (c *cluster) diagnose(ctx context.Context, symptom error) error {
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(diagnosisTime):
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if err := c.inspect(ctx); errors.Is(err, errAlarm) && !errors.Is(symptom, errAlarm) {
		return fmt.Errorf("%w; seen as %w", err, symptom)
	}
	return symptom
}
