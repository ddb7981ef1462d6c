// Command chart tests the Helm chart and the image under a kubelet, inside tests/chart/node.sh. See docs/kubernetes.md.
package main

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
)

var (
	root  = flag.String("root", ".", "the repository")
	image = flag.String("image", "", "oxetcd's image, with the tag that begins with the etcd version")
	began = time.Now()
)

type scenario struct {
	name string
	run  func(*release)
}

var scenarios = []scenario{
	{"lifecycle", lifecycle},
	{"secure", secure},
	{"standby", standby},
	{"adoption", adoption},
	{"kubeadm", kubeadm},
}

func main() {
	flag.Parse()
	for _, name := range flag.Args() {
		if !slices.ContainsFunc(scenarios, func(s scenario) bool { return s.name == name }) {
			fail("no scenario %q; choose from lifecycle, secure, standby, adoption and kubeadm", name)
		}
	}
	passed := 0
	for _, s := range scenarios {
		if flag.NArg() > 0 && !slices.Contains(flag.Args(), s.name) {
			continue
		}
		say("%s", s.name)
		r := newRelease(s.name)
		s.run(r)
		r.remove()
		passed++
	}
	fmt.Printf("%d passed, 0 failed\n", passed)
}

func say(format string, arguments ...any) {
	fmt.Printf("[%3.0fs] %s\n", time.Since(began).Seconds(), fmt.Sprintf(format, arguments...))
}

func fail(format string, arguments ...any) {
	say("FAILED: "+format, arguments...)
	pods, _ := try("", "kubectl", "get", "pods,pvc", "--all-namespaces")
	fmt.Println(pods)
	os.Exit(1)
}

func check(err error) {
	if err != nil {
		fail("%v", err)
	}
}

// try runs a command with the given standard input, and returns its standard output.
func try(input string, words ...string) (string, error) {
	var stderr bytes.Buffer
	command := exec.Command(words[0], words[1:]...)
	command.Stdin, command.Stderr = strings.NewReader(input), &stderr
	output, err := command.Output()
	if err != nil {
		return string(output), fmt.Errorf("%s: %w: %s", strings.Join(words, " "), err, &stderr)
	}
	return strings.TrimSpace(string(output)), nil
}

func run(words ...string) string {
	output, err := try("", words...)
	check(err)
	return output
}

// await repeats condition until it returns no error.
func await(what string, condition func() error) {
	deadline := time.Now().Add(4 * time.Minute)
	for err := condition(); err != nil; err = condition() {
		if time.Now().After(deadline) {
			fail("waiting for %s: %v", what, err)
		}
		time.Sleep(time.Second)
	}
}
