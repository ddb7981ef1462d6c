package main

import (
	"fmt"
	"io"
	"sync/atomic"
)

// exemption is a difference that the comparison accepts, or a request that scripts leave out. Everything else must be
// equal: responses byte for byte, and the watch responses of each watcher one by one, headers included.
type exemption struct {
	what, why string
	uses      atomic.Int64
}

// The complete list. Code that overlooks anything must count it under one of these.
var (
	sortTies = exempt("the order of equal KVs in a sort of more than 12",
		"Go's sort is unstable from 13 items on, so that order depends on the toolchain")
	mapOrder = exempt("the order of alarms and of a lease's keys",
		"Go takes them from a map, in random order")
	textSpacing = exempt("one or two spaces in the alarms of Status",
		"Go's protobuf library chooses by a hash of the binary")
	leaseClock = exempt("a remaining TTL within 10 s of Go's, and the order of leases that expire within 10 s of each other",
		"the two servers get a request at different times")
	sessionRenewal = exempt("a shorter remaining TTL than Go's, and the place in the list of leases, after a lock or election RPC with that lease",
		"Go starts a keep-alive for the lease and cancels it at once, which sometimes renews it")
	fileSizes = exempt("dbSize and dbSizeInUse, if both are plausible",
		"they depend on the timing of backend commits")
	raftIndexes = exempt("the Raft indexes of Status, if both are plausible",
		"the members' own entries differ in number, even between two runs of Go")
	largeChunks = exempt("where RangeStream splits a response with a negative limit or of more than 6,000 bytes",
		"oxetcd ends a chunk at twice --max-request-bytes; Go's can exceed a client's receive limit")
	longHistory = exempt("where a watcher's history of over 1,000 revisions or 128 KiB is split, and those headers",
		"oxetcd limits the memory for it, and its headers name no revision whose events are still to come")
	goFellBehind = exempt("new revisions that Go itself has merged",
		"on a busy machine Go's watcher can become unsynced; oxetcd's responses must still have one revision each")
	progressTiming = exempt("how many progress requests get a response",
		"Go drops those that arrive before a watcher is synced, which takes it up to 100 ms")

	sortedStream = exempt("not sent: RangeStream with a sort target other than the key and order NONE",
		"Go sorts each chunk by itself, and skips or repeats keys")
	fatalCompaction = exempt("not sent: a compaction at a revision that put a key inside an open-ended delete (with --mixed, that transaction)",
		"Go loses the key, and crashes on the next read")
	fatalPut = exempt("not sent: ignore_value or ignore_lease in a transaction that puts a key inside an open-ended delete",
		"Go crashes if that key is the deleted one; oxetcd rejects it")
	compactedHash = exempt("not sent: HashKV at a revision whose compaction was not physical, or at 0 after a compaction at 0",
		"the response depends on whether that compaction has finished; for 0, Go returns the hash of an empty store")
	racingWatcher = exempt("not sent: a write before a new watcher has its history, or a compaction or cancellation while events are in flight",
		"what Go's watcher gets then depends on timing, prev_kv included")

	goCrashes = exempt("with --mixed, not sent to Go members: requests on which they crash or disagree with each other",
		"there is no state to compare with; oxetcd gets them, and must make them harmless")
	oldTombstones = exempt("with --mixed, tombstones at the compaction revision before 3.4.34 and 3.5.16",
		"those releases remove them, and so lose a watch event")
	passwordSalts = exempt("with --mixed, the salt of password hashes",
		"at cluster version 3.4 each member hashes a password itself")
)

var exemptions []*exemption

func exempt(what, why string) *exemption {
	exemptions = append(exemptions, &exemption{what: what, why: why})
	return exemptions[len(exemptions)-1]
}

// applies counts a use of the exemption if condition holds, and returns condition.
func (e *exemption) applies(condition bool) bool {
	if condition {
		e.uses.Add(1)
	}
	return condition
}

// printExemptions shows how often each was needed, so that one which excuses too much or nothing stands out.
func printExemptions(out io.Writer) {
	for _, e := range exemptions {
		fmt.Fprintf(out, "%7d  %s: %s\n", e.uses.Load(), e.what, e.why)
	}
}
