// Child processes and their files.

package main

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"
)

// A process is a server. The run fails if it exits by itself.
type process struct {
	name     string
	command  *exec.Cmd
	stopping atomic.Bool
	exited   chan struct{}
}

func command(ctx context.Context, binary string, arguments ...string) *exec.Cmd {
	c := exec.CommandContext(ctx, binary, arguments...)
	// The caller's ETCD_* and proxy variables stay out, and kubeadm stays out of /etc/kubernetes.
	c.Env = []string{"KUBEADM_INIT_DRYRUN_DIR=" + *directory}
	c.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return c
}

func spawn(name, binary string, arguments []string, variables ...string) *process {
	logFile := must(os.OpenFile(filepath.Join(*directory, name+".log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600))
	defer logFile.Close()
	p := &process{name: name, command: command(context.Background(), binary, arguments...), exited: make(chan struct{})}
	p.command.Env = append(p.command.Env, variables...)
	p.command.Stdout, p.command.Stderr = logFile, logFile
	check(p.command.Start())
	go func() {
		err := p.command.Wait()
		if !p.stopping.Load() {
			check(fmt.Errorf("%s exited unexpectedly: %v", name, err))
		}
		close(p.exited)
	}()
	return p
}

func (p *process) stop() { p.end(syscall.SIGTERM) }
func (p *process) kill() { p.end(syscall.SIGKILL) }

func (p *process) end(signal syscall.Signal) {
	const podGracePeriod = 30 * time.Second
	p.stopping.Store(true)
	check(p.command.Process.Signal(signal))
	select {
	case <-p.exited:
	case <-time.After(podGracePeriod):
		check(fmt.Errorf("%s did not shut down within %s", p.name, podGracePeriod))
	}
	if state := p.command.ProcessState; !state.Success() && state.Sys().(syscall.WaitStatus).Signal() != signal {
		check(fmt.Errorf("%s failed during shutdown: %s", p.name, state))
	}
}

// run returns the standard output of a short command.
func run(binary string, arguments ...string) ([]byte, error) {
	return runWith(nil, binary, arguments...)
}

// runWith is run with more environment variables.
func runWith(variables []string, binary string, arguments ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	var stderr bytes.Buffer
	c := command(ctx, binary, arguments...)
	c.Env, c.Stderr = append(c.Env, variables...), &stderr
	stdout, err := c.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w\n%s%s", c, err, stdout, &stderr)
	}
	return stdout, nil
}

func writeFile(path string, content []byte) string {
	check(os.MkdirAll(filepath.Dir(path), 0o700))
	check(os.WriteFile(path, content, 0o600))
	return path
}

// freeAddresses returns distinct unused addresses on ip. Outgoing connections bind 127.0.0.1, so on any other
// loopback address they cannot take the port of a server that is restarting.
func freeAddresses(ip string, count int) (addresses []string) {
	for range count {
		listener := must(net.Listen("tcp", ip+":0"))
		defer listener.Close()
		addresses = append(addresses, listener.Addr().String())
	}
	return addresses
}
