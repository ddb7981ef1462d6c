package main

import (
	"sync/atomic"
	"syscall"
	"time"

	"oxetcd.test/launcher"
)

const restartDelay = time.Second

// A supervisor restarts a server whenever it exits, as systemd or a kubelet does.
type supervisor struct {
	// The command of the next start.
	command atomic.Pointer[launcher.Command]
	process atomic.Pointer[launcher.Process]
	exits   atomic.Int32
	stopped chan syscall.Signal
	done    chan struct{}
}

// supervise reports a program that cannot be executed to `onError`.
func supervise(command launcher.Command, onError func(error)) *supervisor {
	s := &supervisor{stopped: make(chan syscall.Signal, 1), done: make(chan struct{})}
	s.command.Store(&command)
	go func() {
		defer close(s.done)
		for s.runOnce(onError) {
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
func (s *supervisor) runOnce(onError func(error)) bool {
	process, err := s.command.Load().Start()
	if err != nil {
		onError(err)
		return false
	}
	s.process.Store(process)
	select {
	case <-process.Exited():
		return true
	case signal := <-s.stopped:
		// The plans stop servers that are in a crash loop or hang at their start, so any exit will do.
		_ = process.Stop(signal)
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
		process.Signal(signal)
	}
}

func timestamp() string {
	return time.Now().UTC().Format("15:04:05.000")
}
