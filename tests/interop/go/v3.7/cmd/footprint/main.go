// Command footprint runs seeded workloads on three members of Go etcd, and then on oxetcd with the quota, the volume and the
// memory that Go etcd needed. README.md describes the method.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"sync"
	"sync/atomic"
	"syscall"
)

var (
	bin             = flag.String("bin", "", "the etcd under test, or its directory; Go's etcd shows the noise of the method")
	goEtcd          = flag.String("go-etcd", "", "Go's etcd")
	directory       = flag.String("dir", "", "directory for the volumes, and for the server logs of failed seeds")
	firstSeed       = flag.Uint64("seed", 1, "seed of the first workload; timing still varies")
	count           = flag.Uint64("count", 100, "number of workloads, with consecutive seeds")
	scale           = flag.Int("scale", 1, "also run each workload with so many times the data, and check the growth")
	jobs            = flag.Int("jobs", 1, "seeds that run at once")
	electionTimeout = flag.Duration("election-timeout", 0, "for both servers, on a busy machine; 0 keeps their default")
	showPlan        = flag.Bool("plan", false, "print the workloads and run nothing")
)

func main() {
	flag.Parse()
	hasPaths := *bin != "" && *goEtcd != "" && *directory != ""
	if !hasPaths && !*showPlan || *count == 0 || *scale < 1 || *jobs < 1 || flag.NArg() > 0 {
		fmt.Fprintln(os.Stderr, "footprint: --bin, --go-etcd and --dir are required; --count, --scale and --jobs must be positive")
		flag.Usage()
		os.Exit(2)
	}
	if *showPlan {
		for n := range *count {
			fmt.Println(draw(*firstSeed+n, *scale).details())
		}
		return
	}
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "footprint:", err)
		os.Exit(1)
	}
}

func run() error {
	if err := enterNamespaces(); err != nil {
		return err
	}
	reference, err := findProgram("go", *goEtcd)
	if err != nil {
		return err
	}
	tested, err := findProgram("oxetcd", *bin)
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	// A closed standard output then gives an error, after which the running seeds clean up.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	r := newReport()
	err = forEachSeed(ctx, func(ctx context.Context, seed uint64) error {
		return comparer{reference, tested, r}.compareSeed(ctx, seed)
	})
	if failed := r.finish(); err == nil {
		err = failed
	}
	return err
}

// forEachSeed runs --jobs seeds at once. The first error cancels the others, and is returned once they have cleaned up.
func forEachSeed(ctx context.Context, work func(context.Context, uint64) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var started atomic.Uint64
	var workers sync.WaitGroup
	for range *jobs {
		workers.Go(func() {
			for n := started.Add(1); n <= *count && ctx.Err() == nil; n = started.Add(1) {
				seed := *firstSeed + n - 1
				if err := work(ctx, seed); err != nil {
					cancel(fmt.Errorf("seed %d: %w", seed, err))
				}
			}
		})
	}
	workers.Wait()
	return context.Cause(ctx)
}
