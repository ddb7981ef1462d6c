package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// keepLogs links each container's log into /var/log/kept/NAMESPACE, because the kubelet deletes it with its pod.
func keepLogs() {
	seen := map[string]bool{}
	for ; ; time.Sleep(500 * time.Millisecond) {
		// NAMESPACE_POD_UID/CONTAINER/RESTARTS.log
		paths, _ := filepath.Glob("/var/log/pods/*/*/*.log")
		for _, path := range paths {
			if seen[path] {
				continue
			}
			seen[path] = true
			fields := strings.Split(strings.Split(path, "/")[4], "_")
			directory := "/var/log/kept/" + fields[0]
			// The pod may be gone by now.
			_ = os.MkdirAll(directory, 0o755)
			_ = os.Link(path, fmt.Sprintf("%s/%s.%s.%s", directory, fields[1], time.Now().Format("150405"), filepath.Base(path)))
		}
	}
}

// hasLogged returns an error unless a container of a pod with this name, also a deleted one, has logged a line with all the texts.
func (r *release) hasLogged(pod string, texts ...string) error {
	paths, err := filepath.Glob(fmt.Sprintf("/var/log/kept/%s/%s.*", r.namespace, pod))
	check(err)
	for _, path := range paths {
		content, err := os.ReadFile(path)
		check(err)
		for line := range strings.Lines(string(content)) {
			if containsAll(line, texts) {
				return nil
			}
		}
	}
	return fmt.Errorf("%s has not logged %q", pod, texts)
}

func containsAll(text string, parts []string) bool {
	for _, part := range parts {
		if !strings.Contains(text, part) {
			return false
		}
	}
	return true
}
