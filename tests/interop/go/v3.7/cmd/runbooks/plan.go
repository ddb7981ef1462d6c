package main

import (
	"fmt"
	"strings"
)

const clusterSize = 3

// A plan depends only on its seed.
type plan struct {
	seed uint64
	// Members take a snapshot every few entries and drop the start of their Raft log.
	hasShortLog bool
	// The tested oxetcd has the Helm chart's --auto-rejoin flags.
	hasAutoRejoin bool
	// The first one creates the cluster.
	steps    []step
	accident accident
}

// A step is one runbook or one fault. After it, all members that are up must serve.
type step struct {
	action action
	// Different members. The operator moves the leadership so that `member` has the same role in both runs.
	member, other int
	// Whether `member` leads when the step begins; if not, `other` does.
	isLeader bool
	// SIGKILL instead of SIGTERM.
	isKill bool
	// The server to swap to, or the tools that save and restore a snapshot.
	release release
}

// An action is also the text of its step, with placeholders for the fields that it uses.
type action string

const (
	bootstrap action = "bootstrap three members"
	grow      action = "start m0 alone and add the others"
	seeded    action = "create the cluster from a snapshot, with the tools of {release}"

	restart    action = "{stop} {role} {member} and start it"
	restartAll action = "{stop} all members and start them, {member} first"
	swap       action = "{stop} {role} {member} and start it with {release}"
	roundTrip  action = "swap each member to {release}, and back"

	wipe         action = "{stop} {role} {member}, wipe it and start it with --initial-cluster-state=existing"
	emptyFounder action = "stop all members, wipe {member} and start it first with its bootstrap flags"
	replace      action = "{stop} {role} {member}, remove it and add it again"
	replaceEarly action = "remove {role} {member} while it runs, and start it empty before adding it again"
	revert       action = "revert {member} to an old copy of its volume, then replace it"

	restore        action = "stop all members and restore a snapshot, with the tools of {release}"
	restoreRolling action = "restore a snapshot on one member after another, with a new token and the tools of {release}"
	restoreFirst   action = "restore a snapshot on {member} alone, only then stop the others, and add them again"
	force          action = "stop {role} {member}, lose the others after more writes, and force a new cluster"
	forceUnderGo   action = "revert {member} to an old copy of its volume, force a new cluster on it under Go etcd, and swap back"
	loseQuorum     action = "wipe all but {role} {member} and start them, then force a new cluster"
	clone          action = "start copies of the volumes at other addresses, stop {member} for a while, and delete the copies"

	slowDisk    action = "fault: the disk of {role} {member} is slow"
	slowDisks   action = "fault: all disks are slow"
	breakLink   action = "fault: the link between {member} and {other} is broken"
	stayDown    action = "fault: {stop} {role} {member}, which stays down"
	stallLeader action = "fault: each fsync of the leader {member} takes over two election timeouts"
	stallAll    action = "fault: each fsync of every member takes over two election timeouts"
	prioritize  action = "fault: {member} has a leader priority and no link to {other}"
)

// third is the member that the step does not name.
func (s step) third() int {
	return clusterSize - s.member - s.other
}

func memberName(n int) string {
	return fmt.Sprint("m", n)
}

func (s step) String() string {
	role, stop := "the follower", "stop"
	if s.isLeader {
		role = "the leader"
	}
	if s.isKill {
		stop = "kill"
	}
	return strings.NewReplacer("{member}", memberName(s.member), "{other}", memberName(s.other), "{role}", role,
		"{stop}", stop, "{release}", string(s.release)).Replace(string(s.action))
}

func (p plan) String() string {
	text := fmt.Sprint("seed ", p.seed)
	if p.hasShortLog {
		text += ", short Raft log"
	}
	if p.hasAutoRejoin {
		text += ", --auto-rejoin"
	}
	for i, s := range p.steps {
		text += fmt.Sprintf("\n  %d. %v", i+1, s)
	}
	return text + fmt.Sprint("\n  accident: ", p.accident)
}
