package main

import (
	"bytes"
	"math"
	"math/rand/v2"
)

// dice draws everything that one step of a script consists of. The same seed and number of the step give the same
// draws, whatever came before, so that a script can be repeated with steps left out.
type dice struct {
	*rand.Rand
	state *state
}

// state is what a script knows of the store while it runs. All of it comes from answers that were equal.
type state struct {
	revision  int64
	compacted int64
	// unhashable has the revisions of compactedHash, and uncompactable those of fatalCompaction.
	unhashable, uncompactable map[int64]bool
	// expiries has the Unix time at which each lease expires.
	expiries map[int64]int64
	// mayBeRenewed has the leases that a lock or election RPC has used since their grant.
	mayBeRenewed map[int64]bool
	// longestKey and keyBytes bound the keys of this script.
	longestKey int
	alarms     []alarm
	watchers   int
}

type alarm struct {
	member uint64
	kind   int32
}

func newDice(seed, step uint64, state *state) *dice {
	return &dice{rand.New(rand.NewPCG(seed, step)), state}
}

func (d *dice) oneIn(n int) bool { return d.IntN(n) == 0 }

// keyBytes are few, so that keys meet; zero and 255 are where ends of ranges are special.
var keyBytes = []byte{0, 'a', 'b', 0xff}

// key is empty now and then.
func (d *dice) key() []byte {
	if d.oneIn(200) {
		return nil
	}
	key := make([]byte, 1+d.IntN(d.state.longestKey))
	for index := range key {
		key[index] = keyBytes[d.IntN(len(keyBytes))]
	}
	return key
}

// rangeEnd is for a range that begins at key: every convention, and what follows none.
func (d *dice) rangeEnd(key []byte) []byte {
	switch d.IntN(8) {
	case 0, 1:
		return nil
	case 2:
		return []byte{0}
	case 3, 4:
		return prefixEnd(key)
	default:
		return d.key()
	}
}

// prefixEnd is the end of the range of all keys that begin with prefix, as clients compute it.
func prefixEnd(prefix []byte) []byte {
	for length := len(prefix); length > 0; length-- {
		if prefix[length-1] < 0xff {
			end := append([]byte{}, prefix[:length]...)
			end[length-1]++
			return end
		}
	}
	return []byte{0}
}

// value is one of a few, so that values are equal now and then, or long.
func (d *dice) value() []byte {
	switch {
	case d.oneIn(8):
		return nil
	case d.oneIn(50):
		return bytes.Repeat([]byte("v"), d.IntN(5000))
	case d.oneIn(3):
		return d.key()
	}
	return []byte{byte('0' + d.IntN(10)), byte(d.IntN(256))}
}

// revision is one to read at or to compact: mostly 0 or one that is there, but also those around every border.
func (d *dice) revision() int64 {
	switch d.IntN(12) {
	case 0, 1, 2, 3, 4:
		return 0
	case 5:
		return d.state.compacted + int64(d.IntN(4)) - 2
	case 6:
		return d.state.revision + int64(d.IntN(4)) - 2
	case 7:
		if d.oneIn(10) {
			return d.extreme()
		}
	}
	return d.past()
}

// past is a revision that is neither compacted nor in the future.
func (d *dice) past() int64 {
	oldest := max(d.state.compacted, 1)
	return oldest + d.Int64N(d.state.revision-oldest+1)
}

// bound is for a filter by revision; 0 is none.
func (d *dice) bound() int64 {
	if d.oneIn(30) {
		return d.revision()
	}
	return 0
}

// limit is for a number of pairs; 0 is none.
func (d *dice) limit() int64 {
	switch d.IntN(8) {
	case 0, 1, 2:
		return int64(1 + d.IntN(5))
	case 3:
		return int64(d.IntN(100))
	case 4:
		if d.oneIn(10) {
			return d.extreme()
		}
	}
	return 0
}

func (d *dice) extreme() int64 {
	extremes := []int64{-1, -2, -1000, math.MinInt64, math.MaxInt64, math.MaxInt64 - 1, math.MaxInt32 + 1}
	return extremes[d.IntN(len(extremes))]
}

// enum is one of the count values of an enumeration, and rarely one that does not exist.
func (d *dice) enum(count int) int32 {
	if d.oneIn(200) {
		return []int32{int32(count), -1, math.MaxInt32}[d.IntN(3)]
	}
	return int32(d.IntN(count))
}
