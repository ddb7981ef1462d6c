package launcher

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// The default of a pod, after which SIGKILL follows SIGTERM.
	gracePeriod  = 30 * time.Second
	pollInterval = 10 * time.Millisecond
	tailLines    = 8
)

// ErrExited is in the error about a process that exited although it was not stopped.
var ErrExited = errors.New("exited by itself")

// A Command describes how to start a server.
type Command struct {
	// The program and its arguments. A wrapper, such as one that enters a cgroup, must exec the server.
	Args []string
	// The server gets only these variables and PATH, so that no ETCD_*, GOGC or proxy variable changes its defaults.
	Env []string
	// The working directory; empty for that of this process.
	Dir string
	// The file to which the server's output is appended, between a line about its start and one about its exit.
	LogPath string
	// If set, it calls start on a thread whose namespaces the server inherits. The server is killed when that thread exits.
	OnThread func(start func() error) error
}

// A Process is one run of a server. The kernel kills it when this process exits, for whatever reason.
type Process struct {
	command *exec.Cmd
	logPath string
	// The syscall.Signal that it is being stopped with, or zero.
	stopSignal atomic.Int32
	exited     chan struct{}
	// What Wait returns. It is set before exited is closed.
	err error
}

// Start does not wait until the server is ready.
func (c Command) Start() (*Process, error) {
	log, err := os.OpenFile(c.LogPath, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return nil, err
	}
	command := exec.Command(c.Args[0], c.Args[1:]...)
	command.Env = append([]string{"PATH=" + os.Getenv("PATH")}, c.Env...)
	command.Dir, command.Stdout, command.Stderr = c.Dir, log, log
	// With its own process group, the server does not see a Ctrl-C that the test program handles.
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
	p := &Process{command: command, logPath: c.LogPath, exited: make(chan struct{})}
	note(log, "starting "+command.String())
	if c.OnThread == nil {
		c.OnThread = func(start func() error) error { return start() }
	}
	started := make(chan error)
	go func() {
		// Pdeathsig is sent when the parent thread exits, so that thread is reserved for as long as the server runs.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		defer log.Close()
		err := c.OnThread(command.Start)
		if started <- err; err == nil {
			_ = command.Wait()
			p.err = p.checkExit()
			note(log, command.ProcessState.String())
			close(p.exited)
		}
	}()
	if err := <-started; err != nil {
		return nil, err
	}
	return p, nil
}

func note(log *os.File, text string) {
	fmt.Fprintln(log, "launcher:", time.Now().UTC().Format("15:04:05.000"), text)
}

func (p *Process) checkExit() error {
	state, signal := p.command.ProcessState, syscall.Signal(p.stopSignal.Load())
	switch {
	case signal == 0:
		return p.explain(fmt.Errorf("%w (%v)", ErrExited, state))
	case state.Sys().(syscall.WaitStatus).Signal() == signal, state.Success() && signal != syscall.SIGKILL:
		return nil
	default:
		return p.explain(fmt.Errorf("failed during shutdown (%v)", state))
	}
}

// Pid returns the process ID.
func (p *Process) Pid() int { return p.command.Process.Pid }

// Exited returns a channel that is closed once the process has exited.
func (p *Process) Exited() <-chan struct{} { return p.exited }

// State waits for the exit and returns its status.
func (p *Process) State() *os.ProcessState {
	<-p.exited
	return p.command.ProcessState
}

// Wait waits for the exit. It returns nil only if the process was stopped, and then died of that signal or shut down with status 0.
func (p *Process) Wait() error {
	<-p.exited
	return p.err
}

// Await polls until ready returns nil. It fails at once if the process exits. It does not interrupt ready, which needs its own timeout.
func (p *Process) Await(ctx context.Context, timeout time.Duration, ready func() error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for err := ready(); err != nil; err = ready() {
		select {
		case <-p.exited:
			return p.explain(fmt.Errorf("%w before it was ready (%v)", ErrExited, p.State()))
		case <-time.After(pollInterval):
		}
		if ctx.Err() != nil {
			return p.explain(fmt.Errorf("not ready (%w): %w", context.Cause(ctx), err))
		}
	}
	return nil
}

// Signal sends a signal after which the process must keep running, such as SIGSTOP. It does nothing after the exit.
func (p *Process) Signal(signal syscall.Signal) {
	_ = p.command.Process.Signal(signal)
}

// Stop is [Process.StopContext] with a timeout of 30 s.
func (p *Process) Stop(signal syscall.Signal) error {
	ctx, cancel := context.WithTimeout(context.Background(), gracePeriod)
	defer cancel()
	return p.StopContext(ctx, signal)
}

// StopContext sends SIGTERM or SIGKILL, and returns what [Process.Wait] returns. If ctx ends first, it kills the process and fails.
// The process has exited when it returns.
func (p *Process) StopContext(ctx context.Context, signal syscall.Signal) error {
	p.stopSignal.Store(int32(signal))
	p.Signal(signal)
	select {
	case <-p.exited:
		return p.err
	case <-ctx.Done():
		p.stopSignal.Store(int32(syscall.SIGKILL))
		p.Signal(syscall.SIGKILL)
		<-p.exited
		return p.explain(fmt.Errorf("did not shut down: %w", context.Cause(ctx)))
	}
}

func (p *Process) explain(err error) error {
	return fmt.Errorf("%w; %s ends with\n%s", err, p.logPath, Tail(p.logPath))
}

// Tail returns the last lines of a log, indented and shortened.
func Tail(logPath string) string {
	log, err := os.ReadFile(logPath)
	if err != nil {
		return err.Error()
	}
	lines := strings.Split(strings.TrimSpace(string(log)), "\n")
	lines = lines[max(0, len(lines)-tailLines):]
	for i, line := range lines {
		lines[i] = fmt.Sprintf("     > %.1000s", line)
	}
	return strings.Join(lines, "\n")
}
