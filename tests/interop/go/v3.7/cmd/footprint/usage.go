package main

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"time"
)

const (
	// A defragmentation or a snapshot doubles the database only for a moment.
	volumeInterval = 4 * time.Millisecond
	memoryInterval = 20 * time.Millisecond
)

// usage is in bytes.
type usage struct {
	// dbSize.
	file int
	// Allocated blocks, also of temporary and unlinked files.
	volume int
	// VmHWM and RssAnon.
	resident, anonymous int
}

func (u usage) max(other usage) usage {
	return usage{max(u.file, other.file), max(u.volume, other.volume), max(u.resident, other.resident), max(u.anonymous, other.anonymous)}
}

// peaks is the highest usage of a member over all its processes.
type peaks struct {
	mutex   sync.Mutex
	highest usage
}

func (p *peaks) record(sample usage) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	p.highest = p.highest.max(sample)
}

// watch samples a process and its volume until the returned function is called.
func (p *peaks) watch(pid int, v *volume) (stop func()) {
	done := make(chan struct{})
	var samplers sync.WaitGroup
	every := func(interval time.Duration, sample func() usage) {
		for ticks := time.Tick(interval); ; {
			select {
			case <-ticks:
				p.record(sample())
			case <-done:
				return
			}
		}
	}
	samplers.Go(func() { every(volumeInterval, v.usage) })
	samplers.Go(func() { every(memoryInterval, func() usage { return memoryUsage(pid) }) })
	return func() {
		close(done)
		samplers.Wait()
	}
}

func (v *volume) usage() usage {
	available, err := v.available()
	return usage{volume: either(err == nil, v.size-available, 0)}
}

// memoryUsage is zero for a process that has exited.
func memoryUsage(pid int) usage {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	field := func(name string) (kibibytes int) {
		_, rest, _ := strings.Cut(string(status), name)
		_, _ = fmt.Sscan(rest, &kibibytes)
		return kibibytes
	}
	return usage{resident: field("VmHWM:") * kib, anonymous: field("RssAnon:") * kib}
}

func mebibytes(bytes int) string {
	return fmt.Sprintf("%.1f", float64(bytes)/mib)
}
