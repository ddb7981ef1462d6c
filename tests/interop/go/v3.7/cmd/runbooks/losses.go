package main

import (
	"maps"
	"os"
	"path/filepath"
	"syscall"
)

func (r *run) wipe(s step) {
	m := r.cast(s)
	r.stop(s.signal(), m)
	r.empty(m)
	r.awaitServing(r.up(m)...)
	m.peers, m.isExisting = r.members, true
	r.start(m)
	if s.isLeader && s.isKill {
		return // Its successor has never heard from it.
	}
	// A leader that remembers the member's progress makes it panic in Go etcd, until another one takes over.
	r.watch(mistakeDuration, m)
	for _, other := range r.up(m) {
		r.lead(other)
	}
}

func (r *run) emptyFounder(s step) {
	m := r.members[s.member]
	r.stop(syscall.SIGTERM, r.members...)
	r.empty(m)
	m.peers, m.isExisting = r.members, false
	r.start(m)
	r.watch(mistakeDuration, m)
	r.start(r.members...)
}

func (r *run) replace(s step) {
	m := r.cast(s)
	r.stop(s.signal(), m)
	r.remove(r.contact(s), m)
	r.empty(m)
	r.join(r.contact(s), m, r.members)
}

func (r *run) replaceEarly(s step) {
	m := r.cast(s)
	r.remove(r.contact(s), m)
	r.stop(syscall.SIGKILL, m)
	r.empty(m)
	m.peers, m.isExisting = r.members, true
	r.start(m)
	r.watch(mistakeDuration, m)
	r.join(r.contact(s), m, r.members)
}

func (r *run) revert(s step) {
	r.revertVolume(s)
	s.isLeader = false
	r.replace(s)
}

// revertVolume starts a follower on a copy of its volume that lacks some writes. It returns what the member may then have:
// it catches up if the leader changes.
func (r *run) revertVolume(s step) model {
	m, backup := r.members[s.member], filepath.Join(r.data, "backup")
	r.unmix()
	r.lead(r.members[s.other])
	r.stop(syscall.SIGTERM, m)
	r.copyVolume(m, backup)
	copied := maps.Clone(r.model)
	r.start(m)
	// Only new keys, so that each has its old value or its last one.
	for _, other := range r.members {
		r.must("write through "+other.name, func() error {
			if err := r.read(other, r.readTimeout()); err != nil {
				return err
			}
			return r.set(other, r.newKey(), "after the copy")
		})
	}
	r.stop(syscall.SIGTERM, m)
	r.empty(m)
	if r.does("revert the volume of %v", m) {
		r.abort(os.Rename(backup, m.volume))
	}
	r.start(m)
	r.watch(mistakeDuration, m)
	return either(copied, r.model)
}
