// Command runbooks runs seeded sequences of operator actions on three members of Go etcd, and then on oxetcd, which must serve
// wherever Go etcd does. README.md describes the method.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
)

var (
	bin         = flag.String("bin", "", "directory of the etcd, etcdctl and etcdutl under test; that of --go-bin shows the noise of the method")
	goBin       = flag.String("go-bin", "", "directory of Go's etcd-3.7, etcdctl-3.7 and etcdutl-3.7")
	previousBin = flag.String("previous-bin", "", "directory of the programs of oxetcd's last release")
	directory   = flag.String("dir", "", "directory for the members' data, and for the logs of failed seeds")
	firstSeed   = flag.Uint64("seed", 1, "seed of the first plan; timing still varies")
	count       = flag.Uint64("count", 100, "number of plans, with consecutive seeds")
	jobs        = flag.Int("jobs", 10, "seeds that run at once")
	showPlan    = flag.Bool("plan", false, "print the plans and run nothing")
)

func main() {
	flag.Parse()
	hasPaths := *bin != "" && *goBin != "" && *previousBin != "" && *directory != ""
	if !hasPaths && !*showPlan || *count == 0 || *jobs < 1 || flag.NArg() > 0 {
		fmt.Fprintln(os.Stderr, "runbooks: --bin, --go-bin, --previous-bin and --dir are required; --count and --jobs must be positive")
		flag.Usage()
		os.Exit(2)
	}
	if *showPlan {
		for n := range *count {
			fmt.Println(draw(*firstSeed + n))
		}
		return
	}
	if err := runSeeds(); err != nil {
		fmt.Fprintln(os.Stderr, "runbooks:", err)
		os.Exit(1)
	}
}

// runSeeds runs --jobs seeds at once. An error of the harness cancels the others, and is returned once they have cleaned up.
func runSeeds() error {
	if os.Geteuid() != 0 {
		return errors.New("network namespaces need root")
	}
	reference, tested, err := findLineups()
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var (
		started atomic.Uint64
		workers sync.WaitGroup
		results report
	)
	for range *jobs {
		workers.Go(func() {
			for n := started.Add(1); n <= *count && ctx.Err() == nil; n = started.Add(1) {
				p := draw(*firstSeed + n - 1)
				if err := compare(ctx, p, reference, tested, &results); err != nil {
					cancel(fmt.Errorf("seed %d: %w", p.seed, err))
				}
			}
		})
	}
	workers.Wait()
	fmt.Println(&results)
	return errors.Join(context.Cause(ctx), results.failure())
}

// compare runs one plan on both servers, and keeps the logs unless both ended right.
func compare(ctx context.Context, p plan, reference, tested lineup, results *report) error {
	logs, err := filepath.Abs(filepath.Join(*directory, fmt.Sprint("seed-", p.seed)))
	if err != nil {
		return err
	}
	if err := os.RemoveAll(logs); err != nil {
		return err
	}
	theirs, err := execute(ctx, p, reference, tested[current], referenceTimeout, filepath.Join(logs, "go"))
	if err != nil {
		return err
	}
	ours, err := execute(ctx, p, tested, tested[current], testedTimeout, filepath.Join(logs, "oxetcd"))
	if err != nil {
		return err
	}
	if tested[current].isGo && theirs.isViolation && ours.step == theirs.step {
		// Go etcd serves wrong data in a few plans. Doing so twice is no noise of the method.
		ours.isViolation = false
	}
	results.add(p, theirs, ours, logs)
	if theirs.isRight() && ours.isRight() {
		return os.RemoveAll(logs)
	}
	return nil
}
