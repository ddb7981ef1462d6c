// Command mixes runs seeded mixes of ordinary clients against oxetcd and Go etcd in memory cgroups. It fails if oxetcd is
// killed in any mix, or fails a request in a mix that Go etcd serves whole.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"runtime/debug"
	"syscall"
)

var (
	bin         = flag.String("bin", "", "directory of the etcd under test")
	goEtcd      = flag.String("go-etcd", "", "Go's etcd")
	directory   = flag.String("dir", "", "directory for the data sets, which later runs reuse, and for server logs")
	firstSeed   = flag.Uint64("seed", 1, "seed of the first mix; timing still varies")
	count       = flag.Uint64("count", 100, "number of mixes, with consecutive seeds")
	goOnFailure = flag.Bool("go-on-failure", false, "run Go etcd only on the mixes in which oxetcd failed a request")
	showPlan    = flag.Bool("plan", false, "print the mixes in full and run nothing")
)

func main() {
	flag.Parse()
	if *showPlan {
		for n := range *count {
			fmt.Println(draw(*firstSeed + n).details())
		}
		return
	}
	if *bin == "" || *goEtcd == "" || *directory == "" || *count == 0 || flag.NArg() > 0 {
		fmt.Fprintln(os.Stderr, "mixes: --bin, --go-etcd, --dir and a positive --count are required")
		flag.Usage()
		os.Exit(2)
	}
	// The clients share the CPUs with the server, so they trade memory for fewer collections.
	debug.SetGCPercent(400)
	debug.SetMemoryLimit(4 << 30)
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	err := compare(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "mixes:", err)
		os.Exit(1)
	}
}

func compare(ctx context.Context) error {
	oxetcd := program{name: "oxetcd", path: filepath.Join(*bin, "etcd")}
	reference := program{name: "go", path: *goEtcd, stopsAtFailure: true}
	oxetcdTotals, goTotals := totals{}, totals{}
	var violations []uint64
	for n := range *count {
		m := draw(*firstSeed + n)
		data, err := dataset(ctx, m.bulk)
		if err != nil {
			return fmt.Errorf("preparing the data set: %w", err)
		}
		tested, err := runMix(ctx, m, oxetcd, data)
		if err != nil {
			return fmt.Errorf("seed %d, oxetcd: %w", m.seed, err)
		}
		expected := outcome{status: skipped}
		if !*goOnFailure || tested.status == failed {
			if expected, err = runMix(ctx, m, reference, data); err != nil {
				return fmt.Errorf("seed %d, Go etcd: %w", m.seed, err)
			}
		}
		oxetcdTotals[tested.status]++
		goTotals[expected.status]++
		verdict := "ok  "
		if tested.status == killed || tested.status == failed && expected.status == served {
			verdict, violations = "FAIL", append(violations, m.seed)
		}
		fmt.Printf("%s %v | oxetcd %v | Go %v\n", verdict, m, tested, expected)
	}
	fmt.Printf("%d mixes. oxetcd: %v. Go: %v.\n", *count, oxetcdTotals, goTotals)
	if len(violations) > 0 {
		return fmt.Errorf("oxetcd was killed, or failed where Go etcd did not, with seeds %v; server logs are in %s", violations, *directory)
	}
	return nil
}
