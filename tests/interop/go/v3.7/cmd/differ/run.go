package main

import (
	"errors"
	"fmt"
	"os"
)

// stepsPerLook is how many steps live watchers are left alone.
const stepsPerLook = 200

// comparison is what all runs of one script have in common.
type comparison struct {
	// ours and theirs are the servers' programs.
	ours, theirs string
	// directory is where both work; it is made for a run and removed after it.
	directory string
	script    script
}

// step is a part of a script that is done as a whole.
type step interface {
	fmt.Stringer
	// perform asks both servers and compares what they answer.
	perform(*run) (*difference, error)
}

// difference is what was answered in two ways.
type difference struct{ what, ours, theirs string }

func (d *difference) String() string {
	return fmt.Sprintf("what:   %s\nours:   %s\nGo:     %s\n", d.what, d.ours, d.theirs)
}

// run is one pass over steps of a script, on new servers.
type run struct {
	pair  *pair
	live  *watches
	state *state
	// numbers has the steps made so far, and changes those of them that reads may depend on.
	numbers []uint64
	changes []step
	calls   int
	// refused counts the calls that Go answered with an error: if all were, a run would show nothing.
	refused int
	// found ends the run.
	found *difference
}

// runCalls makes steps from the first on until there were count calls.
func (c comparison) runCalls(count int) (*run, error) {
	return c.run(func(r *run) (uint64, bool) { return uint64(len(r.numbers) + 1), r.calls < count })
}

// runSteps makes these steps and leaves out all others.
func (c comparison) runSteps(numbers []uint64) (*run, error) {
	return c.run(func(r *run) (uint64, bool) {
		if len(r.numbers) == len(numbers) {
			return 0, false
		}
		return numbers[len(r.numbers)], true
	})
}

func (c comparison) run(next func(*run) (uint64, bool)) (r *run, err error) {
	defer os.RemoveAll(c.directory)
	pair, err := c.startPair()
	if err != nil {
		return nil, err
	}
	defer func() {
		// A crash that shows as a difference stays one, so that it is shrunk.
		if exited := pair.kill(); r == nil || r.found == nil {
			err = errors.Join(err, exited)
		}
	}()
	r = &run{pair: pair, state: c.script.begin()}
	if r.live, err = pair.openWatches(); err != nil {
		return nil, err
	}
	defer r.live.end()
	if err := r.live.anchor(); err != nil {
		return nil, err
	}
	for r.found == nil {
		number, ok := next(r)
		if !ok {
			r.found, err = r.look()
			return r, err
		}
		r.numbers = append(r.numbers, number)
		if err := r.perform(c.script.step(number, r.state)); err != nil {
			return nil, fmt.Errorf("step %d: %w", number, err)
		}
	}
	return r, nil
}

func (r *run) perform(step step) error {
	if _, isRead := step.(reads); !isRead {
		r.changes = append(r.changes, step)
	}
	var err error
	if r.found, err = step.perform(r); err != nil || r.found != nil {
		return err
	}
	if len(r.numbers)%stepsPerLook == 0 {
		r.found, err = r.look()
	}
	return err
}

// look compares what the live watchers have been sent.
func (r *run) look() (*difference, error) { return r.live.look(r.state.revision) }
