// Command bitflips flips bits in the files of stopped members and checks that no response is ever wrong. It also kills
// members and alternates them with Go etcd and offline tools, and checks that none reports corruption.
package main

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

var (
	bin       = flag.String("bin", "", "directory of the etcd and etcdutl under test")
	goEtcd    = flag.String("go-etcd", "", "Go's etcd")
	goEtcdutl = flag.String("go-etcdutl", "", "Go's etcdutl")
	seed      = flag.Uint64("seed", 1, "selects members, files and bits; timing still varies")
	flips     = flag.Int("flips", 300, "bit flips")
	restarts  = flag.Int("restarts", 200, "kills and alternations")
	parallel  = flag.Int("parallel", 4, "clusters at a time")
)

const roundsPerCluster = 15

// A job is a new cluster and the rounds that run on it. A round returns its outcome, or panics.
type job struct {
	name    string
	members int
	round   func(*cluster, *member) string
	rounds  int
}

func plan() (jobs []job) {
	tenth, twentieth := *flips/10, *flips/20
	for _, kind := range []job{
		{"restart, one of three", 3, alternate, *restarts - *restarts/4},
		{"database, one of three", 3, flipDatabase, *flips - tenth - 4*twentieth},
		{"restart, sole member", 1, alternate, *restarts / 4},
		{"meta page, one of three", 3, flipMeta, twentieth},
		{"database, sole member", 1, flipDatabase, twentieth},
		{"WAL, sole member", 1, flipWAL, tenth},
		{".snap file, sole member", 1, flipSnap, twentieth},
		{"checksum file, sole member", 1, flipChecksums, twentieth},
	} {
		for left := kind.rounds; left > 0; left -= roundsPerCluster {
			kind.rounds = min(left, roundsPerCluster)
			jobs = append(jobs, kind)
		}
	}
	return jobs
}

func (j job) run(number int, outcomes chan<- string) (ok bool) {
	c := &cluster{rng: rand.New(rand.NewPCG(*seed, uint64(number))), dir: must(os.MkdirTemp("", "bitflips-"))}
	defer func() {
		c.close()
		if ok {
			check(os.RemoveAll(c.dir))
		} else {
			fmt.Printf("FAILED %s (%s): %v\nlogs and data: %s\n", j.name, c.lastAction, recover(), c.dir)
		}
	}()
	// A member that has received a snapshot cannot rebuild from its own WAL.
	c.begin(j.members, []int{5000, 5}[number%2])
	for range j.rounds {
		m := c.members[c.rng.IntN(j.members)]
		outcomes <- j.name + ": " + j.round(c, m)
	}
	for _, m := range c.members {
		c.mustServe(m)
	}
	for _, m := range c.members {
		m.stop(true)
	}
	return true
}

func main() {
	flag.Parse()
	began, outcomes, slots := time.Now(), make(chan string), make(chan struct{}, *parallel)
	var failures atomic.Int32
	go func() {
		var running sync.WaitGroup
		for number, j := range plan() {
			slots <- struct{}{}
			if failures.Load() > 0 {
				break
			}
			running.Go(func() {
				if !j.run(number, outcomes) {
					failures.Add(1)
				}
				<-slots
			})
		}
		running.Wait()
		close(outcomes)
	}()
	counts, done := map[string]int{}, 0
	for outcome := range outcomes {
		counts[outcome]++
		if done++; done%50 == 0 {
			fmt.Printf("%d of %d rounds\n", done, *flips+*restarts)
		}
	}
	for _, outcome := range slices.Sorted(maps.Keys(counts)) {
		fmt.Printf("%4d  %s\n", counts[outcome], outcome)
	}
	fmt.Printf("seed %d: %d rounds passed, %d failed, in %v\n", *seed, done, failures.Load(), time.Since(began).Round(time.Second))
	if failures.Load() > 0 {
		os.Exit(1)
	}
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func require(holds bool, format string, args ...any) {
	if !holds {
		panic(fmt.Sprintf(format, args...))
	}
}
