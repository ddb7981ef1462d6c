package main

import "syscall"

func (r *run) bootstrap(step) {
	for _, m := range r.members {
		m.peers = r.members
	}
	r.start(r.members...)
	r.fill()
}

// grow builds the cluster as kubeadm does.
func (r *run) grow(step) {
	first := r.members[0]
	first.peers = []*member{first}
	r.start(first)
	r.growFrom(first)
	r.fill()
}

func (r *run) seeded(s step) {
	r.bootstrap(s)
	r.restore(s)
	r.fill()
}

// fill writes enough for a short Raft log to lose its start.
func (r *run) fill() {
	for range 5 {
		r.awaitServing(r.members...)
	}
}

// restart has the member miss a write, if the others have a quorum.
func (r *run) restart(s step) {
	m := r.cast(s)
	r.stop(s.signal(), m)
	if r.down == nil && r.middle == nil {
		r.awaitServing(r.up(m)...)
	}
	r.start(m)
}

func (r *run) restartAll(s step) {
	r.stop(s.signal(), r.up()...)
	r.start(r.members[s.member])
	r.watch(mistakeDuration/2, r.members[s.member])
	r.start(r.up()...)
}

// swap leaves a mixed cluster.
func (r *run) swap(s step) {
	r.members[s.member].release = s.release
	r.restart(s)
}

func (r *run) roundTrip(s step) {
	for _, target := range []release{s.release, current} {
		for _, m := range r.up() {
			r.restartWith(target, s.signal(), m)
		}
	}
}

// unmix brings all members back to the tested build, before a step that tests its safeguards.
func (r *run) unmix() {
	for _, m := range r.up() {
		if m.release != current {
			r.restartWith(current, syscall.SIGTERM, m)
		}
	}
}

func (r *run) restartWith(target release, signal syscall.Signal, m *member) {
	r.stop(signal, m)
	m.release = target
	r.start(m)
	r.awaitServing(r.up()...)
}
