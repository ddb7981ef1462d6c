package main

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

// A cgroup limits the memory of one server, and allows no swap.
type cgroup struct {
	path string
	v1   bool
}

func newCgroup(limit int) (cgroup, error) {
	parent, v1, err := parentCgroup()
	if err != nil {
		return cgroup{}, err
	}
	c := cgroup{filepath.Join(parent, fmt.Sprint("oxetcd-mixes-", os.Getpid())), v1}
	if err := os.Mkdir(c.path, 0o755); err != nil {
		return c, fmt.Errorf("creating a cgroup, which needs root: %w", err)
	}
	err = c.set(either(v1, "memory.limit_in_bytes", "memory.max"), limit)
	if err == nil {
		err = c.set(either(v1, "memory.swappiness", "memory.swap.max"), 0)
	}
	if err != nil {
		return c, errors.Join(err, c.remove())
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

func (c cgroup) set(file string, value int) error {
	return os.WriteFile(filepath.Join(c.path, file), []byte(strconv.Itoa(value)), 0o644)
}

// command enters the cgroup before it executes the program, which reads its limit at the start.
func (c cgroup) command(program string) []string {
	return []string{"sh", "-c", `echo $$ >"$0" && exec "$@"`, filepath.Join(c.path, "cgroup.procs"), program}
}

func (c cgroup) hadOOMKill() bool {
	events, _ := os.ReadFile(filepath.Join(c.path, either(c.v1, "memory.oom_control", "memory.events")))
	return oomKills.Match(events)
}

func (c cgroup) remove() error {
	return os.Remove(c.path)
}
