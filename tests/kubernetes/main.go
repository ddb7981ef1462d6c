// Command kubernetes migrates the etcd cluster of a real kube-apiserver to oxetcd and back under load.
// `cargo xtask kubernetes` runs it; docs/internals/chart-tests.md lists what it checks.
package main

import (
	"flag"
	"fmt"
	"log"
	"time"

	"oxetcd.test/launcher"
)

var (
	directory     = flag.String("directory", "", "empty directory for certificates, data and logs (absolute)")
	oxetcdBin     = flag.String("oxetcd", "", "directory with oxetcd's etcd, etcdctl and etcdutl")
	goEtcd        = flag.String("go-etcd", "", "Go etcd's server")
	release       = flag.String("release", "", "minor version of --go-etcd, such as 3.6")
	kubeadm       = flag.String("kubeadm", "", "kubeadm")
	kubeAPIServer = flag.String("kube-apiserver", "", "kube-apiserver")
	manual        = flag.String("manual", "", "docs/kubernetes.md, whose kubeadm patch is applied")
	usesStandby   = flag.Bool("standby", false, "move between sites instead of migrating")
	benchmarked   = flag.String("benchmark", "", "server to benchmark instead, for cargo xtask compare")
)

var started = time.Now()

func progress(format string, arguments ...any) {
	log.Printf("[%3.0f s] %s", time.Since(started).Seconds(), fmt.Sprintf(format, arguments...))
}

// check fails the run on an error. Child processes die with this one.
func check(err error) {
	if err != nil {
		log.Fatalf("FAILED: %v\nlogs and data are in %s", err, *directory)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// await polls until condition returns no error.
func await(what string, condition func() error) {
	if err := launcher.PollFor(2*time.Minute, 250*time.Millisecond, condition); err != nil {
		check(fmt.Errorf("timeout waiting for %s: %w", what, err))
	}
}

func requireFlags(names ...string) {
	for _, name := range names {
		if flag.Lookup(name).Value.String() == "" {
			log.Fatalf("--%s is required; run `cargo xtask kubernetes`", name)
		}
	}
}

func main() {
	log.SetFlags(0)
	flag.Parse()
	requireFlags("directory", "release", "kubeadm", "kube-apiserver")
	if *benchmarked != "" {
		benchmark()
		return
	}
	requireFlags("oxetcd", "go-etcd", "manual")
	if *usesStandby {
		twoSites()
		return
	}
	progress("generating certificates and manifests with kubeadm; starting Go etcd %s", *release)
	members := startCluster()
	progress("starting kube-apiserver")
	api := startAPIServer(members)
	load := startLoad(api)
	steadyState(members, load)
	for _, m := range members {
		progress("preflight of %s", m.name)
		m.preflight()
	}
	for _, target := range []program{oxetcd, upstream} {
		for _, m := range members.leaderLast() {
			progress("%s: %s -> %s", m.name, m.program, target)
			m.process.stop()
			load.awaitProgress()
			m.start(target)
			members.awaitReady()
			load.awaitProgress()
			members.compareHashes()
		}
		steadyState(members, load)
	}
	progress("stopping the load; waiting for the remaining events to expire")
	load.finish()
	progress("restarting kube-apiserver to read everything from etcd")
	api.process.kill()
	api.start()
	load.verify()
	members.compareHashes()
	api.process.kill()
	for _, m := range members {
		m.process.kill()
	}
	progress("passed")
}

// steadyState lets a cluster of one program serve the load, expire a lease and compact.
func steadyState(members cluster, load *load) {
	progress("all members run %s; waiting for a lease expiry and a compaction", members[0].program)
	revision := members[0].status().Header.Revision
	load.awaitProgress(expiries)
	await("a compaction", func() error {
		if compacted := members.compareHashes().CompactRevision; compacted < revision {
			return fmt.Errorf("compacted to revision %d, want %d", compacted, revision)
		}
		return nil
	})
}
