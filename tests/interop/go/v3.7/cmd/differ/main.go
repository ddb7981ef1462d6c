// Command differ makes the same random calls to our server and to Go's and compares the answers, byte by byte first.
//
//	differ --ours PROGRAM --theirs PROGRAM --directory DIR [--seed N] [--scripts N] [--calls N]
//	differ --ours PROGRAM --theirs PROGRAM --directory DIR --seed N --steps N,N,N
//	differ --ours PROGRAM --theirs PROGRAM --directory DIR --mixed [--seed N] [--scripts N] [--calls N] [--every N]
//
// A seed decides everything. What differs is printed with the fewest steps that were found to show it, and with the
// command that repeats them; the status is then 1. exemptions.go lists all that it overlooks.
//
// With --mixed, one oxetcd member and two of Go etcd 3.4 to 3.7 form a cluster. Random users send random requests
// to random members, and the KV, auth, lease and alarm state of all members must stay equal.
package main

import (
	"flag"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

func main() {
	var c comparison
	flag.StringVar(&c.ours, "ours", "", "the program of our server")
	flag.StringVar(&c.theirs, "theirs", "", "the program of Go's server")
	flag.StringVar(&c.directory, "directory", "", "a directory that does not exist, for the servers")
	flag.Uint64Var(&c.script.seed, "seed", 1, "the first script")
	scripts := flag.Int("scripts", 1, "how many scripts, with seeds in a row")
	calls := flag.Int("calls", 10_000, "the length of each script")
	steps := flag.String("steps", "", "the only steps to make, with commas between them")
	mixed := flag.Bool("mixed", false, "compare the members of one mixed cluster")
	every := flag.Int("every", 50, "with --mixed, the number of calls between two comparisons")
	flag.Parse()
	runScript := func() error { return compare(c, *calls, *steps) }
	if *mixed {
		runScript = func() error { return compareMixed(c, *calls, max(1, *every)) }
	}
	for ; *scripts > 0; *scripts-- {
		if err := runScript(); err != nil {
			fmt.Fprintf(os.Stderr, "differ: seed %d: %v\n", c.script.seed, err)
			os.Exit(1)
		}
		c.script.seed++
	}
	printExemptions(os.Stdout)
}

// compare runs one script, prints a line about it, and returns an error if there is a difference.
func compare(c comparison, calls int, steps string) error {
	start := time.Now()
	var run *run
	var err error
	if steps == "" {
		run, err = c.runCalls(calls)
	} else {
		var numbers []uint64
		if numbers, err = parseSteps(steps); err == nil {
			run, err = c.runSteps(numbers)
		}
	}
	if err != nil {
		return err
	}
	fmt.Printf("seed %d: %d calls, %d of them refused, up to revision %d, in %.1f s\n",
		c.script.seed, run.calls, run.refused, run.state.revision, time.Since(start).Seconds())
	if run.found == nil {
		return nil
	}
	if steps == "" {
		fmt.Fprintf(os.Stderr, "differ: looking for fewer steps that show a difference in\n%s", run.found)
		run = c.shrink(run)
	}
	return fmt.Errorf("the answers differ\n%s", c.report(run))
}

func parseSteps(text string) ([]uint64, error) {
	var steps []uint64
	for _, part := range strings.Split(text, ",") {
		step, err := strconv.ParseUint(part, 10, 64)
		if err != nil {
			return nil, err
		}
		steps = append(steps, step)
	}
	return steps, nil
}

// changesShown is how many changes before the difference a report shows.
const changesShown = 20

// report describes a difference for somebody who was not there.
func (c comparison) report(r *run) string {
	var text strings.Builder
	for _, change := range r.changes[max(0, len(r.changes)-changesShown):] {
		fmt.Fprintf(&text, "after:  %s\n", change)
	}
	text.WriteString(r.found.String())
	program, err := os.Executable()
	if err != nil {
		program = "differ"
	}
	fmt.Fprintf(&text, "again:  %s --ours %s --theirs %s --directory %s --seed %d %s\n",
		program, c.ours, c.theirs, c.directory, c.script.seed, r.repeated())
	return text.String()
}

// repeated are the arguments for the same steps again.
func (r *run) repeated() string {
	if r.numbers[len(r.numbers)-1] == uint64(len(r.numbers)) { // none was left out
		return fmt.Sprintf("--calls %d", r.calls)
	}
	steps := make([]string, 0, len(r.numbers))
	for _, step := range r.numbers {
		steps = append(steps, strconv.FormatUint(step, 10))
	}
	return "--steps " + strings.Join(steps, ",")
}
