// Command chart tests the Helm chart and the image under a kubelet, inside tests/chart/node.sh. See docs/kubernetes.md.
package main

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"
)

var (
	root        = flag.String("root", ".", "the repository")
	image       = flag.String("image", "", "oxetcd's image, with the tag that begins with the etcd version")
	lastRelease = flag.String("last-release", "", "the commit of the last release")
	jobs        = flag.Int("jobs", 8, "how many scenarios run at a time")
	awaitMax    = flag.Duration("timeout", 6*time.Minute, "how long a scenario waits for a condition")
	childName   = flag.String("child", "", "internal: the one scenario that this process runs")
	began       = time.Now()
)

// A scenario runs in a process and a namespace of its own, so that its failure ends no other.
type scenario struct {
	// NAME/helm or NAME/rendered.
	name string
	run  func(*release)
}

func both(name string, run func(*release)) []scenario {
	return []scenario{{name + "/helm", run}, {name + "/rendered", run}}
}

// These limit write stalls, so only half as many run at a time. In each list, the long ones come first.
var timed = slices.Concat(
	[]scenario{{"lifecycle/helm", busy(lifecycle)}, {"secure/helm", busy(secure)}},
	both("scaling", scaling),
	both("kubectl-scale", kubectlScale),
	both("old-chart", oldChart),
)

// These may keep two CPUs busy.
var untimed = slices.Concat(
	both("adoption-8", adoption8),
	[]scenario{{"adoption/helm", busy(adoption)}, {"adoption/rendered", adoption}},
	both("surplus", surplus),
	both("founding", founding),
	both("reinstall", reinstall),
	both("copy", volumeCopy),
	both("allowed-cn", allowedCN),
	both("rollback", rollbackAcrossTLS),
	both("subchart", subchart),
	both("peer-tls", peerTLS),
	both("snapshot", snapshot),
	[]scenario{{"standby/helm", busy(standby)}, {"first-sync/rendered", firstSync}},
	[]scenario{{"restored-namespace/rendered", restoredNamespace}, {"adoption-policies/helm", adoptionPolicies}},
)

// These stop the API server.
var exclusive = []scenario{{"kubeadm/helm", busy(kubeadm)}}

func (s scenario) matches(name string) bool {
	return s.name == name || strings.HasPrefix(s.name, name+"/")
}

func (s scenario) namespace() string { return strings.ReplaceAll(s.name, "/", "-") }

func main() {
	flag.Parse()
	all := slices.Concat(timed, untimed, exclusive)
	var names []string
	for _, s := range all {
		if s.name == *childName {
			s.run(newRelease(s.namespace(), strings.HasSuffix(s.name, "/rendered")))
			return
		}
		names = append(names, s.name)
	}
	for _, name := range flag.Args() {
		if !slices.ContainsFunc(all, func(s scenario) bool { return s.matches(name) }) {
			fail("no scenario %q; choose from %s", name, strings.Join(names, ", "))
		}
	}
	go keepLogs()
	var outcome results
	outcome.runAll(timed, max((*jobs+1)/2, 1))
	outcome.runAll(untimed, max(*jobs, 1))
	outcome.runAll(exclusive, 1)
	for _, name := range outcome.failed {
		fmt.Println("FAILED:", name)
	}
	fmt.Printf("%d passed, %d failed\n", outcome.passed, len(outcome.failed))
	if len(outcome.failed) > 0 {
		os.Exit(1)
	}
}

type results struct {
	mutex  sync.Mutex
	passed int
	failed []string
}

// runAll runs those of the scenarios that the command line selects.
func (r *results) runAll(scenarios []scenario, jobs int) {
	slots := make(chan struct{}, jobs)
	var running sync.WaitGroup
	for _, s := range scenarios {
		if flag.NArg() > 0 && !slices.ContainsFunc(flag.Args(), s.matches) {
			continue
		}
		slots <- struct{}{}
		running.Go(func() {
			r.run(s)
			<-slots
		})
	}
	running.Wait()
}

func (r *results) run(s scenario) {
	say("%s starts", s.name)
	child := exec.Command("/proc/self/exe", append([]string{"--child=" + s.name}, os.Args[1:]...)...)
	child.Stdout, child.Stderr = os.Stdout, os.Stderr
	err := child.Run()
	_, removal := try("", "kubectl", "delete", "namespace", "--selector=scenario="+s.namespace(), "--wait=false")
	r.mutex.Lock()
	defer r.mutex.Unlock()
	if err != nil || removal != nil {
		say("%s FAILED: %v; deleting its namespace: %v", s.name, err, removal)
		r.failed = append(r.failed, s.name)
	} else {
		say("%s passed", s.name)
		r.passed++
	}
}
