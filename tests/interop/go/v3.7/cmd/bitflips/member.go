package main

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"sync/atomic"
	"syscall"
	"time"

	"google.golang.org/grpc"
)

const timeout = 30 * time.Second

var (
	alarm    = regexp.MustCompile(`detected [a-zA-Z ]* corruption.*`)
	nextPort atomic.Int32
)

// A member is a data directory and the process that currently runs on it.
type member struct {
	dir     string
	args    []string
	conn    *grpc.ClientConn
	process *exec.Cmd
	exited  chan struct{}
	starts  int
	// Whether this process may report corruption.
	isCorrupt bool
}

// freeAddress stays below the ephemeral ports, so that the port is still free after a restart.
func freeAddress() string {
	for range 2000 {
		address := fmt.Sprintf("127.0.0.1:%d", 30000+(os.Getpid()*61+int(nextPort.Add(1)))%2000)
		if listener, err := net.Listen("tcp", address); err == nil {
			check(listener.Close())
			return address
		}
	}
	panic("no free port")
}

func (m *member) start() {
	m.spawn(filepath.Join(*bin, "etcd"), "--scrub-interval=100ms")
}

func (m *member) spawn(program string, args ...string) {
	m.starts++
	log := must(os.Create(m.logPath()))
	defer log.Close()
	process, exited := exec.Command(program, append(args, m.args...)...), make(chan struct{})
	process.Stdout, process.Stderr = log, log
	process.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	check(process.Start())
	m.process, m.exited = process, exited
	go func() {
		_ = process.Wait()
		close(exited)
	}()
}

func (m *member) logPath() string {
	return fmt.Sprintf("%s.%02d.log", m.dir, m.starts)
}

func (m *member) log() string {
	return string(must(os.ReadFile(m.logPath())))
}

func (m *member) exitsWithin(limit time.Duration) bool {
	select {
	case <-m.exited:
		return true
	case <-time.After(limit):
		return false
	}
}

// stop also checks the process's log for a false alarm.
func (m *member) stop(kills bool) {
	signal := syscall.SIGTERM
	if kills {
		signal = syscall.SIGKILL
	}
	require(m.process.Process.Signal(signal) == nil, "%s: exited by itself", m.logPath())
	require(m.exitsWithin(timeout), "%s: does not stop", m.logPath())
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
