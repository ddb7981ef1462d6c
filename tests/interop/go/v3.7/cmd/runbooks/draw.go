package main

import (
	"math/rand/v2"
	"slices"
)

var (
	origins  = []action{bootstrap, grow, seeded}
	runbooks = []action{restart, restartAll, swap, swap, roundTrip, wipe, wipe, emptyFounder, replace, replaceEarly, revert,
		restore, restoreRolling, restoreFirst, force, forceUnderGo, loseQuorum, clone}
	// These stay in place for the rest of the plan.
	faults = []action{slowDisk, slowDisks, breakLink, stayDown}
	// Go etcd keeps its leader under these, but may elect no other, so they end a plan.
	finalFaults = []action{stallLeader, stallAll, prioritize}
)

// themes are combinations that chance alone would seldom draw. Consecutive seeds take turns at them.
var themes = []func(plan) bool{
	func(plan) bool { return true },
	func(p plan) bool {
		return !p.hasAutoRejoin && slices.ContainsFunc(p.steps, func(s step) bool { return s.action == wipe && s.isLeader })
	},
	func(p plan) bool { return !p.hasAutoRejoin && p.hasShortLog && p.begins(seeded, emptyFounder) },
	func(p plan) bool { return p.begins(grow, restoreFirst) && p.steps[1].member == 0 },
	func(p plan) bool { return p.has(forceUnderGo) },
	func(p plan) bool { return p.hasAutoRejoin && p.has(clone) && !p.has(stayDown) },
	func(p plan) bool { return p.has(stallAll) },
	func(p plan) bool { return p.has(loseQuorum) },
	func(p plan) bool { return p.has(prioritize) },
	func(p plan) bool { return p.has(roundTrip) },
	func(p plan) bool { return p.has(stallLeader) && p.has(stayDown) },
	func(p plan) bool { return p.steps[1].action == breakLink },
	func(plan) bool { return true },
}

func (p plan) has(a action) bool {
	return slices.ContainsFunc(p.steps, func(s step) bool { return s.action == a })
}

func (p plan) begins(origin, next action) bool {
	return p.steps[0].action == origin && p.steps[1].action == next
}

func draw(seed uint64) plan {
	random := rand.New(rand.NewPCG(seed, 0))
	for {
		p := drawAny(random)
		if p.seed = seed; themes[seed%uint64(len(themes))](p) {
			p.accident = drawAccident(random)
			return p
		}
	}
}

func drawAny(random *rand.Rand) plan {
	p := plan{hasShortLog: random.IntN(2) == 0, hasAutoRejoin: random.IntN(3) == 0}
	state := situation{hasShortLog: p.hasShortLog, hasAutoRejoin: p.hasAutoRejoin, down: none, middle: none}
	try := func(actions []action) bool {
		members := random.Perm(clusterSize)
		s := step{
			action: actions[random.IntN(len(actions))], member: members[0], other: members[1],
			isLeader: random.IntN(2) == 0, isKill: random.IntN(2) == 0,
			release: []release{current, goEtcd, previous}[random.IntN(3)],
		}
		if !state.allows(s) {
			return false
		}
		if state.middle != none {
			s.isLeader = s.member == state.middle
		}
		state.apply(s)
		p.steps = append(p.steps, s)
		return true
	}
	for !try(origins) {
	}
	for range 2 + random.IntN(2) {
		if random.IntN(3) == 0 {
			try(faults)
		}
		for !try(runbooks) {
		}
	}
	if random.IntN(6) == 0 {
		try(finalFaults)
	}
	return p
}
