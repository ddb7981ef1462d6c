package main

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// An accident ends each plan. It combines mistakes at random, and only doctor's advice leads out of it.
type accident struct {
	fates [clusterSize]fate
	// The order in which the members start again.
	order [clusterSize]int
	// Whether time passes between those starts.
	isStaggered bool
}

// A fate is what happens to one member.
type fate string

const (
	spared        fate = "keeps running"
	rebooted      fate = "restarts"
	stopped       fate = "stays stopped"
	destroyed     fate = "loses its volume and stays stopped"
	wipedExisting fate = "starts empty with --initial-cluster-state=existing"
	wipedFounder  fate = "starts empty as one of three founders"
	wipedAlone    fate = "starts empty and alone"
	restored      fate = "is restored as one of three"
	restoredAlone fate = "is restored alone"
	reverted      fate = "starts on an old copy of its volume"
	forced        fate = "keeps --force-new-cluster"
	moved         fate = "moves to another peer URL"
)

var mishaps = []fate{rebooted, stopped, destroyed, wipedExisting, wipedFounder, wipedAlone, restored, restoredAlone, reverted, forced, moved}

func (f fate) losesAllData() bool {
	return f == destroyed || f == wipedExisting || f == wipedFounder || f == wipedAlone
}

func drawAccident(random *rand.Rand) accident {
	for {
		a := accident{order: [clusterSize]int(random.Perm(clusterSize)), isStaggered: random.IntN(2) == 0}
		// A mistake is often made on several members.
		common := mishaps[random.IntN(len(mishaps))]
		hasMishap, hasData := false, false
		for n := range a.fates {
			f := []fate{spared, common, mishaps[random.IntN(len(mishaps))]}[random.IntN(3)]
			a.fates[n], hasMishap, hasData = f, hasMishap || f != spared && f != rebooted, hasData || !f.losesAllData()
		}
		if hasMishap && hasData {
			return a
		}
	}
}

func (a accident) String() string {
	var parts []string
	for _, n := range a.order {
		parts = append(parts, fmt.Sprint(memberName(n), " ", a.fates[n]))
	}
	if a.isStaggered {
		return strings.Join(parts, "; later ")
	}
	return strings.Join(parts, "; ")
}

// regrow adds the members that a whole cluster has lost, such as one that was down during a forced restart.
func (r *run) regrow(servers []*member) {
	for _, m := range r.up(servers...) {
		if r.stop(syscall.SIGKILL, m); r.isGoing() {
			r.empty(m)
			servers = append(servers, m)
			r.join(servers[0], m, servers)
		}
	}
	r.awaitServing(r.members...)
}

// suffer needs a cluster in which all members serve.
func (r *run) suffer(a accident) {
	r.does("accident: %v", a)
	r.unmix()
	oldCopy := func(m *member) string { return filepath.Join(r.data, "old-"+m.name) }
	for n, m := range r.members {
		if a.fates[n] == reverted {
			r.copyVolume(m, oldCopy(m))
		}
	}
	r.saveSnapshot(current, r.members[0])
	for n, m := range r.members {
		if a.fates[n] != spared {
			r.stop(syscall.SIGTERM, m)
		}
	}
	for _, n := range a.order {
		m := r.members[n]
		r.meet(a.fates[n], m, oldCopy(m))
		if a.fates[n] != stopped && a.fates[n] != destroyed {
			r.start(m)
		}
		if a.isStaggered {
			time.Sleep(mistakeDuration / 2)
		}
	}
	time.Sleep(mistakeDuration)
	// Clients go on writing wherever they can.
	for _, m := range r.observe().servers {
		_ = r.set(m, r.newKey(), "after the accident")
	}
}

func (r *run) meet(f fate, m *member, oldCopy string) {
	if f.losesAllData() {
		r.empty(m)
		m.peers, m.isExisting = r.members, f == wipedExisting
	}
	switch f {
	case wipedAlone:
		m.peers = []*member{m}
	case restored:
		r.restoreSnapshot(current, m, r.members)
	case restoredAlone:
		r.restoreSnapshot(current, m, []*member{m})
	case reverted:
		if r.empty(m); r.isGoing() {
			r.abort(os.Rename(oldCopy, m.volume))
		}
	case forced:
		m.isForced = true
		m.confirmForcing()
	case moved:
		m.hasMoved = true
	}
}
