package main

import (
	"fmt"
	"os"
	"os/exec"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	restartDelay = time.Second
	// After this long, SIGKILL follows SIGTERM.
	stopTimeout = 30 * time.Second
)

// A supervisor restarts a server whenever it exits, as systemd or a kubelet does.
type supervisor struct {
	// The command of the next start.
	command atomic.Pointer[[]string]
	process atomic.Pointer[os.Process]
	exits   atomic.Int32
	stopped chan syscall.Signal
	done    chan struct{}
}

// supervise reports a program that cannot be executed to `onError`.
func supervise(h *host, command []string, log *os.File, onError func(error)) *supervisor {
	s := &supervisor{stopped: make(chan syscall.Signal, 1), done: make(chan struct{})}
	s.command.Store(&command)
	go func() {
		defer close(s.done)
		for s.runOnce(h, log, onError) {
			s.exits.Add(1)
			select {
			case <-s.stopped:
				return
			case <-time.After(restartDelay):
			}
		}
	}()
	return s
}

// runOnce returns whether the server exited by itself.
func (s *supervisor) runOnce(h *host, log *os.File, onError func(error)) bool {
	words := *s.command.Load()
	command := exec.Command(words[0], words[1:]...)
	// No ETCD_* or proxy variable may change the defaults.
	command.Env, command.Stdout, command.Stderr = []string{}, log, log
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
	fmt.Fprintln(log, "supervisor:", timestamp(), "starting", command)
	if err := h.do(command.Start); err != nil {
		onError(err)
		return false
	}
	s.process.Store(command.Process)
	exited := make(chan struct{})
	go func() {
		_ = command.Wait()
		fmt.Fprintln(log, "supervisor:", timestamp(), command.ProcessState)
		close(exited)
	}()
	select {
	case <-exited:
		return true
	case signal := <-s.stopped:
		_ = command.Process.Signal(signal)
		defer time.AfterFunc(stopTimeout, func() { _ = command.Process.Kill() }).Stop()
		<-exited
		return false
	}
}

func (s *supervisor) stop(signal syscall.Signal) {
	s.stopped <- signal
	<-s.done
}

// signal does nothing between an exit and the next start.
func (s *supervisor) signal(signal syscall.Signal) {
	if process := s.process.Load(); process != nil {
		_ = process.Signal(signal)
	}
}

func timestamp() string {
	return time.Now().UTC().Format("15:04:05.000")
}
