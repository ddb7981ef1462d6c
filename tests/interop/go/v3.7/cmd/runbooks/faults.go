package main

import (
	"fmt"
	"syscall"
	"time"
)

const (
	// Above the 50 ms from which an oxetcd leader counts its disk as slow, and short enough for elections.
	slowLatency = 70 * time.Millisecond
	// Above the two election timeouts from which it counts its disk as hung.
	stallLatency = electionTimeout * 23 / 10
	// So many writes in a row must succeed on stalled disks. One alone can succeed between two elections.
	stalledWrites = 5
	// Enough for a priority to move the leadership.
	priorityDuration = 30 * electionTimeout
)

func (r *run) slowDisk(s step) {
	r.cast(s).disk.setLatency(slowLatency)
}

func (r *run) slowDisks(step) {
	for _, m := range r.members {
		m.disk.setLatency(slowLatency)
	}
}

// breakLink has the operator keep the leadership in the middle from now on. Plain Raft may elect an end, which strands the other.
func (r *run) breakLink(s step) {
	r.middle = r.members[s.third()]
	r.lead(r.middle)
	r.cut(r.members[s.member], r.members[s.other])
}

func (r *run) cut(a, b *member) {
	if r.does("break the link between %v and %v", a, b) {
		r.isCut = true
		r.abort(a.host.dropPackets(b.address))
		r.abort(b.host.dropPackets(a.address))
	}
}

func (r *run) stayDown(s step) {
	m := r.cast(s)
	r.stop(s.signal(), m)
	r.down = m
}

func (r *run) stallLeader(s step) {
	r.stall(s, r.members[s.member])
}

func (r *run) stallAll(s step) {
	r.stall(s, r.members...)
}

func (r *run) stall(s step, members ...*member) {
	r.lead(r.members[s.member])
	r.awaitServing(r.up()...)
	for _, m := range members {
		m.disk.setLatency(stallLatency)
	}
	r.must(fmt.Sprint(stalledWrites, " writes in a row"), func() error {
		for range stalledWrites {
			if err := r.write(r.members[s.other]); err != nil {
				return err
			}
			time.Sleep(3 * heartbeatInterval)
		}
		return nil
	})
}

// prioritize leaves the leadership to the servers, starting from the one member with which all serve.
func (r *run) prioritize(s step) {
	preferred, far := r.members[s.member], r.members[s.other]
	r.unmix()
	r.lead(r.members[s.third()])
	// A transfer outranks priorities until the member that gave up the leadership stops.
	r.restartWith(current, syscall.SIGTERM, far)
	r.stop(syscall.SIGTERM, preferred)
	r.cut(preferred, far)
	preferred.hasPriority = true
	r.start(preferred)
	r.awaitServing(r.members...)
	r.watch(priorityDuration, r.members...)
}
