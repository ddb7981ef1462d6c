package main

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

const samplingInterval = 10 * time.Millisecond

// A server is the process of a one-member cluster.
type server struct {
	address string
	log     string
	process *exec.Cmd
	exited  chan struct{}
	// The most anonymous memory sampled, in bytes.
	peak atomic.Int64
}

// startServer adds only the data directory and the URLs to `command`.
func startServer(command []string, data, logPath string) (*server, error) {
	addresses, err := freeAddresses(2)
	if err != nil {
		return nil, err
	}
	log, err := os.Create(logPath)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	client, peer := "http://"+addresses[0], "http://"+addresses[1]
	process := exec.Command(command[0], append(command[1:], "--data-dir="+data, "--listen-client-urls="+client,
		"--advertise-client-urls="+client, "--listen-peer-urls="+peer, "--initial-advertise-peer-urls="+peer, "--initial-cluster=default="+peer)...)
	// No ETCD_* or GOGC may change the defaults.
	process.Env = []string{"PATH=" + os.Getenv("PATH")}
	process.Stdout, process.Stderr = log, log
	process.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := process.Start(); err != nil {
		return nil, err
	}
	s := &server{address: addresses[0], log: logPath, process: process, exited: make(chan struct{})}
	go func() {
		_ = process.Wait()
		close(s.exited)
	}()
	go s.sampleMemory()
	return s, nil
}

// freeAddresses uses a loopback address that is derived from the process ID, so that no other test takes the ports meanwhile.
func freeAddresses(count int) (addresses []string, err error) {
	for range count {
		listener, err := net.Listen("tcp", fmt.Sprintf("127.100.%d.%d:0", os.Getpid()>>8&255, os.Getpid()&255))
		if err != nil {
			return nil, err
		}
		defer listener.Close()
		addresses = append(addresses, listener.Addr().String())
	}
	return addresses, nil
}

func (s *server) sampleMemory() {
	path := fmt.Sprintf("/proc/%d/status", s.process.Process.Pid)
	for ; !s.hasExited(); time.Sleep(samplingInterval) {
		text, _ := os.ReadFile(path)
		_, rest, _ := strings.Cut(string(text), "RssAnon:")
		var kibibytes int64
		if _, err := fmt.Sscan(rest, &kibibytes); err == nil {
			s.peak.Store(max(s.peak.Load(), kibibytes*kib))
		}
	}
}

func (s *server) hasExited() bool {
	return isClosed(s.exited)
}

func (s *server) awaitReady(ctx context.Context) error {
	client := http.Client{Timeout: timeout, Transport: &http.Transport{DisableKeepAlives: true}}
	for deadline := time.Now().Add(2 * timeout); time.Now().Before(deadline) && ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
		if s.hasExited() {
			return fmt.Errorf("the server did not start (%v); see %s", s.process.ProcessState, s.log)
		}
		if response, err := client.Get("http://" + s.address + "/readyz"); err == nil {
			response.Body.Close()
			if response.StatusCode == http.StatusOK {
				return nil
			}
		}
	}
	return fmt.Errorf("the server did not become ready; see %s", s.log)
}

// stop returns whether the server was still running.
func (s *server) stop(signal syscall.Signal) bool {
	wasRunning := !s.hasExited()
	_ = s.process.Process.Signal(signal)
	<-s.exited
	return wasRunning && s.process.ProcessState.Sys().(syscall.WaitStatus).Signal() == signal
}

func isClosed(channel <-chan struct{}) bool {
	select {
	case <-channel:
		return true
	default:
		return false
	}
}
