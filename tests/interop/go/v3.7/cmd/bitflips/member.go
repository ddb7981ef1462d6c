package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"
	"time"

	"google.golang.org/grpc"

	"oxetcd.test/launcher"
)

const timeout = 30 * time.Second

var alarm = regexp.MustCompile(`detected [a-zA-Z ]* corruption.*`)

// A member is a data directory and the process that currently runs on it.
type member struct {
	dir     string
	args    []string
	conn    *grpc.ClientConn
	process *launcher.Process
	starts  int
	// Whether this process may report corruption.
	isCorrupt bool
}

func (m *member) start() {
	m.spawn(filepath.Join(*bin, "etcd"), "--scrub-interval=100ms")
}

func (m *member) spawn(program string, args ...string) {
	m.starts++
	m.process = must(launcher.Command{Args: slices.Concat([]string{program}, args, m.args), LogPath: m.logPath()}.Start())
}

func (m *member) logPath() string {
	return fmt.Sprintf("%s.%02d.log", m.dir, m.starts)
}

func (m *member) log() string {
	return string(must(os.ReadFile(m.logPath())))
}

// stop also checks the process's log for a false alarm.
func (m *member) stop(kills bool) {
	signal := syscall.SIGTERM
	if kills {
		signal = syscall.SIGKILL
	}
	check(m.process.Stop(signal))
	found := alarm.FindString(m.log())
	require(m.isCorrupt || found == "", "%s: false alarm: %s", m.logPath(), found)
	m.isCorrupt = false
}

// newest is the last file under member/ that matches.
func (m *member) newest(pattern string) string {
	paths := must(filepath.Glob(filepath.Join(m.dir, "member", pattern)))
	require(len(paths) > 0, "%s has no %s", m.dir, pattern)
	return paths[len(paths)-1]
}

// verify returns whether etcdutl finds the directory sound, and its output.
func (m *member) verify() (bool, string) {
	output, err := exec.Command(filepath.Join(*bin, "etcdutl"), "verify", m.dir).CombinedOutput()
	return err == nil, string(output)
}
