// Child processes and their files.

package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"oxetcd.test/launcher"
)

// A process is a server. The run fails if it exits by itself.
type process struct{ *launcher.Process }

func spawn(name, binary string, arguments []string, variables ...string) *process {
	logPath := filepath.Join(*directory, name+".log")
	p := must(launcher.Command{Args: append([]string{binary}, arguments...), Env: variables, LogPath: logPath}.Start())
	go func() { check(p.Wait()) }()
	return &process{p}
}

func (p *process) stop() { check(p.Stop(syscall.SIGTERM)) }
func (p *process) kill() { check(p.Stop(syscall.SIGKILL)) }

// run returns the standard output of a short command.
func run(binary string, arguments ...string) ([]byte, error) {
	return runWith(nil, binary, arguments...)
}

// runWith is run with more environment variables.
func runWith(variables []string, binary string, arguments ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	var stderr bytes.Buffer
	c := exec.CommandContext(ctx, binary, arguments...)
	// The caller's ETCD_* and proxy variables stay out, and kubeadm stays out of /etc/kubernetes.
	c.Env = append([]string{"KUBEADM_INIT_DRYRUN_DIR=" + *directory}, variables...)
	c.Stderr, c.SysProcAttr = &stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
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
