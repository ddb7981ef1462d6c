package main

const none = -1

// A situation is what the earlier steps of a plan have left. It rules out the steps that no server could survive, or whose
// result would depend on a race.
type situation struct {
	hasShortLog, hasAutoRejoin bool
	// The member that stays down.
	down int
	// With a broken link, the member that still reaches both others.
	middle int
	isSlow bool
	// The members' IDs are those that their bootstrap flags give.
	hasBootstrapIDs bool
	// A member was wiped that cannot reach both others, so it may not vote yet.
	hasUnrecovered bool
	// A member may run the last release, whose own faults under slow disks cannot be fixed.
	hasPrevious bool
}

func (t situation) allows(s step) bool {
	if s.member == t.down || s.other == t.down {
		return false
	}
	isWhole := t.down == none && t.middle == none
	// The two others have their data and reach each other.
	canLose := t.down == none && s.member != t.middle && !t.hasUnrecovered
	// The member reaches all that are added to it.
	canSurvive := t.middle == none || s.member == t.middle
	switch s.action {
	case swap, roundTrip:
		return s.release != current && (s.release != previous || !t.isSlow)
	case wipe, replace, replaceEarly:
		return canLose
	case emptyFounder:
		return canLose && t.hasBootstrapIDs
	case revert, forceUnderGo:
		// With --auto-rejoin the member would replace itself while the operator acts.
		return isWhole && !t.hasAutoRejoin
	case restoreFirst:
		// The old leader must stay: a new one would overwrite the restored member, in Go etcd too.
		return isWhole && !t.isSlow
	case force:
		return canSurvive
	case loseQuorum:
		return canSurvive && t.down == none
	case clone:
		return s.member != t.middle
	case slowDisk, slowDisks:
		return !t.isSlow && !t.hasPrevious
	case breakLink, stayDown:
		return isWhole
	case stallLeader, stallAll:
		// The fsyncs of a Raft snapshot would cost Go etcd its leader, at a moment that depends on timing.
		return t.middle == none && !t.hasPrevious && !t.hasShortLog
	case prioritize:
		return isWhole && !t.isSlow
	}
	return true
}

func (t *situation) apply(s step) {
	switch s.action {
	case bootstrap, seeded:
		t.hasBootstrapIDs = true
	case swap:
		t.hasPrevious = t.hasPrevious || s.release == previous
	case wipe, emptyFounder:
		t.hasBootstrapIDs = t.hasBootstrapIDs && !t.hasAutoRejoin
		t.hasUnrecovered = t.middle != none
	case replace, replaceEarly, revert:
		t.hasBootstrapIDs = false
	case restore, restoreRolling:
		t.hasBootstrapIDs, t.hasUnrecovered, t.hasPrevious = true, false, false
	case restoreFirst, force, forceUnderGo, loseQuorum:
		t.hasBootstrapIDs, t.hasUnrecovered, t.hasPrevious = false, false, false
	case slowDisk, slowDisks:
		t.isSlow = true
	case breakLink:
		t.middle = s.third()
	case stayDown:
		t.down = s.member
	}
}
