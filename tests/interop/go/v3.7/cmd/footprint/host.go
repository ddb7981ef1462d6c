package main

import (
	"debug/buildinfo"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
)

// isolatedVariable is set once the process has its own namespaces.
const isolatedVariable = "OXETCD_FOOTPRINT_ISOLATED"

// A program is one of the two servers.
type program struct {
	name, path string
	isGo       bool
}

func findProgram(name, path string) (program, error) {
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		path = filepath.Join(path, "etcd")
	}
	path, err := filepath.Abs(path)
	if err == nil {
		_, err = exec.LookPath(path)
	}
	_, notGo := buildinfo.ReadFile(path)
	return program{name, path, notGo == nil}, err
}

// enterNamespaces executes this program again in new mount and network namespaces. The kernel then releases the volumes and their
// loop devices even after SIGKILL, and no other test can take a port.
func enterNamespaces() error {
	if os.Getenv(isolatedVariable) != "" {
		return runTool("ip", "link", "set", "lo", "up")
	}
	if os.Geteuid() != 0 {
		return errors.New("loop devices and cgroups need root")
	}
	unshare, err := exec.LookPath("unshare")
	if err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	return syscall.Exec(unshare, append([]string{unshare, "--mount", "--net", self}, os.Args[1:]...), append(os.Environ(), isolatedVariable+"=1"))
}

func runTool(name string, arguments ...string) error {
	if output, err := exec.Command(name, arguments...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", name, err, output)
	}
	return nil
}
