package main

import (
	"fmt"
	"time"
)

type status string

const (
	served  status = "served"
	failed  status = "failed" // an error, a wrong result or a timeout
	killed  status = "killed" // by the OOM killer, or crashed
	skipped status = "not run"
)

// An outcome is how one server did in one mix.
type outcome struct {
	status   status
	reason   string
	peak     int // anonymous memory, in bytes
	duration time.Duration
}

func (o outcome) String() string {
	if o.status == skipped {
		return string(o.status)
	}
	text := fmt.Sprintf("%s, %d MiB, %.1f s", o.status, o.peak/mib, o.duration.Seconds())
	if o.reason != "" {
		text += fmt.Sprintf(" (%.200s)", o.reason)
	}
	return text
}

type totals map[status]int

func (t totals) String() string {
	text := fmt.Sprintf("%d served, %d failed, %d killed", t[served], t[failed], t[killed])
	if t[skipped] > 0 {
		text += fmt.Sprintf(", %d not run", t[skipped])
	}
	return text
}
