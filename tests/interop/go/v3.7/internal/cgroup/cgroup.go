// Package cgroup runs servers under a memory limit, with cgroup v1 or v2.
package cgroup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

var oomKills = regexp.MustCompile(`(?m)^oom_kill [1-9]`)

// A Group limits the memory of one server, and allows no swap.
type Group struct {
	path string
	v1   bool
}

// New creates a cgroup with a limit in bytes. The name must be unique within this process.
func New(name string, limit int) (Group, error) {
	parent, v1, err := parentCgroup()
	if err != nil {
		return Group{}, err
	}
	c := Group{filepath.Join(parent, fmt.Sprintf("oxetcd-%s-%d", name, os.Getpid())), v1}
	if err := os.Mkdir(c.path, 0o755); err != nil {
		return c, fmt.Errorf("creating a cgroup, which needs root: %w", err)
	}
	err = c.set(c.file("memory.limit_in_bytes", "memory.max"), limit)
	if err == nil {
		err = c.set(c.file("memory.swappiness", "memory.swap.max"), 0)
	}
	if err != nil {
		return c, errors.Join(err, c.Remove())
	}
	return c, nil
}

// parentCgroup is this process's memory cgroup. In v2 a cgroup with processes cannot have limited children, so there it is the
// nearest ancestor that can.
func parentCgroup() (path string, v1 bool, err error) {
	const root = "/sys/fs/cgroup"
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return "", false, err
	}
	for line := range strings.Lines(string(own)) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if slices.Contains(strings.Split(fields[1], ","), "memory") {
			return filepath.Join(root, "memory", fields[2]), true, nil
		}
		if fields[1] == "" {
			path = filepath.Join(root, fields[2])
		}
	}
	for ; strings.HasPrefix(path, root); path = filepath.Dir(path) {
		if enabled, _ := os.ReadFile(filepath.Join(path, "cgroup.subtree_control")); strings.Contains(string(enabled), "memory") {
			return path, false, nil
		}
	}
	return "", false, errors.New("no cgroup has the memory controller")
}

func (c Group) file(v1, v2 string) string {
	if c.v1 {
		return v1
	}
	return v2
}

func (c Group) set(file string, value int) error {
	return os.WriteFile(filepath.Join(c.path, file), []byte(strconv.Itoa(value)), 0o644)
}

// Command enters the cgroup before it executes the program, which reads its limit at the start.
func (c Group) Command(program string) []string {
	return []string{"sh", "-c", `echo $$ >"$0" && exec "$@"`, filepath.Join(c.path, "cgroup.procs"), program}
}

// HadOOMKill returns whether the kernel has killed a process for exceeding the limit.
func (c Group) HadOOMKill() bool {
	events, _ := os.ReadFile(filepath.Join(c.path, c.file("memory.oom_control", "memory.events")))
	return oomKills.Match(events)
}

// Remove requires that all processes have exited.
func (c Group) Remove() error {
	return os.Remove(c.path)
}
