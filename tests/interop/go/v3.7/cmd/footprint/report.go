package main

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"oxetcd.test/launcher"
)

// A report prints each comparison when it ends, and a summary of all.
type report struct {
	mutex      sync.Mutex
	began      time.Time
	isTerminal bool
	writeErr   error

	done, repetitions int
	failed            map[uint64]bool
	worst             map[string]worstRatio
	// The runs in which a member of each server installed a snapshot.
	testedSnapshots, referenceSnapshots int
}

type worstRatio struct {
	ratio
	seed uint64
}

func newReport() *report {
	info, err := os.Stderr.Stat()
	r := &report{began: time.Now(), isTerminal: err == nil && info.Mode()&os.ModeCharDevice != 0, failed: map[uint64]bool{}, worst: map[string]worstRatio{}}
	r.print("Peaks of any member in MiB, as oxetcd/Go. \"in use\" is that of the worst compaction.\n")
	return r
}

func (r *report) add(c comparison, violations []error) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	text := fmt.Sprintf("%s seed %d x%d %-7s", either(len(violations) == 0, "ok  ", "FAIL"), c.plan.seed, c.plan.scale, c.plan.mix.name)
	for _, figure := range append(c.ratios(), c.growth...) {
		text += fmt.Sprint(" | ", figure)
		if worst, exists := r.worst[figure.name]; !exists || figure.value() > worst.value() {
			r.worst[figure.name] = worstRatio{figure, c.plan.seed}
		}
	}
	text += fmt.Sprintf(" | snapshots %d/%d | %.0f s\n", c.tested.snapshots, c.reference.snapshots, c.duration.Seconds())
	r.testedSnapshots += min(c.tested.snapshots, 1)
	r.referenceSnapshots += min(c.reference.snapshots, 1)
	if len(violations) > 0 {
		r.failed[c.plan.seed] = true
		text += explain(violations, either(c.reference.failure == nil, c.tested.logs, c.reference.logs))
		text += fmt.Sprintf("     reproduce: %s\n", reproduction(c.plan))
	}
	r.print(text)
}

// addRepetition reports a run that Go etcd failed and will try again.
func (r *report) addRepetition(work plan, failed outcome) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	r.repetitions++
	r.print(fmt.Sprintf("note seed %d x%d: Go etcd failed, and runs again\n%s", work.seed, work.scale, explain([]error{failed.failure}, failed.logs)))
}

// seedDone returns an error if the output could not be written.
func (r *report) seedDone() error {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	r.done++
	r.print("")
	return r.writeErr
}

// finish prints the summary, and returns an error if a seed failed.
func (r *report) finish() error {
	r.clearProgress()
	fmt.Printf("%d of %d seeds ran in %v; %d failed. Repeated runs of Go etcd: %d. Runs with a snapshot: %d/%d.\n",
		r.done, *count, r.elapsed(), len(r.failed), r.repetitions, r.testedSnapshots, r.referenceSnapshots)
	for _, name := range slices.Sorted(maps.Keys(r.worst)) {
		fmt.Printf("worst %v (seed %d)\n", r.worst[name].ratio, r.worst[name].seed)
	}
	if len(r.failed) > 0 {
		return fmt.Errorf("failed seeds: %v", slices.Sorted(maps.Keys(r.failed)))
	}
	return nil
}

// print keeps the progress line below the text.
func (r *report) print(text string) {
	r.clearProgress()
	if _, err := fmt.Print(text); err != nil {
		r.writeErr = err
	}
	if r.isTerminal {
		fmt.Fprintf(os.Stderr, "%d of %d seeds in %v, %d failed", r.done, *count, r.elapsed(), len(r.failed))
	}
}

func (r *report) clearProgress() {
	if r.isTerminal {
		fmt.Fprint(os.Stderr, "\r\x1b[K")
	}
}

func (r *report) elapsed() time.Duration {
	return time.Since(r.began).Round(time.Second)
}

// explain lists the causes, and the end of the server log of the member that the first one names.
func explain(causes []error, logs string) (text string) {
	for _, cause := range causes {
		text += fmt.Sprintf("     %v\n", cause)
	}
	if blamed, ok := errors.AsType[memberError](causes[0]); ok {
		text += launcher.Tail(logPath(logs, blamed.member)) + "\n"
	}
	return text + fmt.Sprintf("     server logs: %s\n", logs)
}

func reproduction(work plan) string {
	command := fmt.Sprintf("OXETCD_BIN=%s cargo xtask footprint --seed %d --count 1", *bin, work.seed)
	if work.scale > 1 {
		command += fmt.Sprint(" --scale ", work.scale)
	}
	if *electionTimeout > 0 {
		command += fmt.Sprint(" --election-timeout-ms ", electionTimeout.Milliseconds())
	}
	return command
}
