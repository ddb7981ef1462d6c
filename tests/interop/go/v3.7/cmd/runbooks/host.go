package main

import (
	"fmt"
	"os/exec"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"
)

// The main thread never exits, so it must not become a host's thread.
func init() { runtime.LockOSThread() }

// A host is a thread in a network namespace of its own. Its sockets and child processes belong to that namespace, which the
// kernel removes with them, even after SIGKILL.
type host struct {
	work   chan func()
	thread int
}

// newHost returns a host that must be closed, also after an error.
func newHost() (*host, error) {
	h := &host{work: make(chan func())}
	go func() {
		// Never unlocked, so the thread exits with the goroutine.
		runtime.LockOSThread()
		for f := range h.work {
			f()
		}
	}()
	return h, h.do(func() error {
		h.thread = unix.Gettid()
		return unix.Unshare(unix.CLONE_NEWNET)
	})
}

func (h *host) do(f func() error) error {
	result := make(chan error)
	h.work <- func() { result <- f() }
	return <-result
}

// ip runs commands of ip(8).
func (h *host) ip(commands ...string) error {
	command := exec.Command("ip", "-batch", "-")
	command.Stdin = strings.NewReader(strings.Join(commands, "\n") + "\n")
	return h.run(command)
}

// run waits for the command on the caller's thread, so that the host stays available.
func (h *host) run(command *exec.Cmd) error {
	var output strings.Builder
	command.Stdout, command.Stderr = &output, &output
	err := h.do(command.Start)
	if err == nil {
		err = command.Wait()
	}
	if err != nil {
		return fmt.Errorf("%v: %w: %s", command, err, lastLine(output.String()))
	}
	return nil
}

func (h *host) close() {
	close(h.work)
}

func lastLine(text string) string {
	text = strings.TrimSpace(text)
	return text[strings.LastIndexByte(text, '\n')+1:]
}
