package main

import (
	"fmt"
	"slices"
	"time"
)

// An outcome tells how far one server got with a plan.
type outcome struct {
	// The index of the step at which the run ended, or the number of steps.
	step int
	// Why it ended early.
	err error
	// The error is wrong data, or a change by a clone, and not an outage.
	isViolation bool
	// The members that served the right data after that step, if not all did.
	serving []string
	took    time.Duration
	// What doctor has got wrong.
	ofDoctor error
	tally    tally
}

func (o outcome) isRight() bool {
	return o.err == nil && o.ofDoctor == nil
}

func (o outcome) String() string {
	if o.isRight() {
		return fmt.Sprintf("right in %.0f s", o.took.Seconds())
	}
	if o.ofDoctor != nil {
		return fmt.Sprintf("doctor failed after step %d: %v", o.step, o.ofDoctor)
	}
	return fmt.Sprintf("ended at step %d with %v serving: %v", o.step+1, o.serving, o.err)
}

// judge returns why the seed fails, or "" if it passes.
func judge(p plan, theirs, ours outcome) string {
	switch {
	case theirs.ofDoctor != nil || ours.ofDoctor != nil:
		return "doctor is wrong"
	case ours.isRight():
		return ""
	case ours.isViolation:
		return "oxetcd is unsafe"
	case p.steps[ours.step].action == loseQuorum:
		return "the documented recovery from a lost quorum does not end serving"
	case ours.step < theirs.step:
		return "Go etcd serves and oxetcd does not"
	case ours.step == theirs.step:
		for _, name := range theirs.serving {
			if !slices.Contains(ours.serving, name) {
				return fmt.Sprintf("Go etcd serves on %s and oxetcd does not", name)
			}
		}
	}
	return ""
}
