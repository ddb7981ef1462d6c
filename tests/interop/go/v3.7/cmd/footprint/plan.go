package main

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

const (
	// With default flags, a member that stopped before entry 5,000 needs a snapshot once it has missed 10,000 entries.
	snapshotEntries = 10_200
	// Operations are grouped into transactions so that a step has about this many requests at scale 1.
	requestsPerStep = 64
)

// A plan is the workload of a seed. The scale multiplies the keys and the writes, and leaves the sequence of steps alone.
type plan struct {
	seed  uint64
	scale int
	mix   valueMix
	steps []step
	// The most bytes of live data and history, and the highest cost of a request.
	dataBytes, requestCost int
}

func (p plan) details() string {
	lines := []string{fmt.Sprintf("seed %d, scale %d: up to %s MiB of data; %s values: %v", p.seed, p.scale, mebibytes(p.dataBytes), p.mix.name, p.mix)}
	for n, s := range p.steps {
		lines = append(lines, fmt.Sprintf("%4d %v", n+1, s))
	}
	return strings.Join(lines, "\n")
}

// A planner builds a plan.
type planner struct {
	plan
	model model
	// shape draws the steps, and detail their keys and values. Only the use of detail depends on the scale.
	shape, detail *rand.Rand

	hotKeys, hotPercent int
	hotPuts, coldKeys   int
	// The lease that new keys get. The one before it is still granted.
	lease int64
}

func draw(seed uint64, scale int) plan {
	p := planner{model: model{live: map[string]int{}}, shape: rand.New(rand.NewPCG(seed, 1)), detail: rand.New(rand.NewPCG(seed, 2))}
	p.plan = plan{seed: seed, scale: scale, mix: drawValueMix(seed, p.shape)}
	p.hotKeys, p.hotPercent = p.puts(300, 1000)+2*scale, p.between(55, 90)

	p.add(election{})
	p.load()
	p.round()
	p.add(p.checkedCompaction())
	p.absence(seed%3 == 0)
	p.burst()
	p.add(p.checkedCompaction())
	if p.chance(70) {
		p.add(defragmentation{})
	}
	p.round()
	p.add(p.checkedCompaction())
	if p.mix.name == "tiny" || p.chance(25) {
		p.quietAbsence()
	} else {
		p.burst()
	}
	p.add(readAll{p.model.rangeBounds()})
	p.dataBytes = p.model.peak
	return p.plan
}

// load creates the cold keys.
func (p *planner) load() {
	p.write("load", p.puts(3000, 14_000), 1, func() operation { return p.put(p.newColdKey()) })
}

// round updates hot keys, and between them creates, updates and deletes others. It has one client, because the order of
// the revisions decides how full their pages are after a compaction.
func (p *planner) round() {
	p.lease++
	p.add(leaseGrant{p.lease})
	p.write("updates", p.puts(2000, 5000), 1, p.update)
	if p.lease > 2 {
		p.add(leaseRevocation{p.lease - 2})
		p.model.deletePrefix(leasedPrefix(p.lease - 2))
	}
}

func (p *planner) update() operation {
	if p.detail.IntN(100) < p.hotPercent {
		p.hotPuts++
		return p.put(fmt.Sprintf("/hot/%06d", p.hotPuts%p.hotKeys))
	}
	switch p.detail.IntN(8) {
	case 0:
		return operation{key: coldKey(p.detail.IntN(p.coldKeys))}
	case 1:
		return p.put(coldKey(p.detail.IntN(p.coldKeys)))
	case 2:
		leased := p.put(fmt.Sprintf("%s%08x", leasedPrefix(p.lease), p.detail.Uint32()))
		leased.lease = p.lease
		return leased
	default:
		return p.put(p.newColdKey())
	}
}

// burst has many clients create keys, and then deletes those.
func (p *planner) burst() {
	const prefix = "/burst/"
	p.write("burst", p.puts(3000, 10_000), p.between(16, 64), func() operation { return p.put(fmt.Sprintf("%s%08x", prefix, p.detail.Uint32())) })
	p.add(prefixDeletion{prefix})
	p.model.deletePrefix(prefix)
}

// absence has a member miss several rounds, each with a compaction.
func (p *planner) absence(needsSnapshot bool) {
	p.add(departure{isLeader: p.chance(30), isKilled: p.chance(50)})
	for range p.between(2, 5) {
		p.round()
		if p.chance(50) {
			p.add(p.checkedCompaction())
		} else {
			p.add(backgroundCompactions{1})
			p.model.compact()
		}
	}
	if needsSnapshot {
		p.fillRaftLog()
	}
	p.add(comeback{})
	p.round()
	p.model.compact()
	p.add(checkedCompaction{onReturned: true})
}

// fillRaftLog deletes absent keys, which adds entries but no data.
func (p *planner) fillRaftLog() {
	deletions := make([]operation, snapshotEntries)
	for n := range deletions {
		deletions[n].key = fmt.Sprint("/absent/", n)
	}
	p.addWrites(newWrites("empty deletions", deletions, 128, 1))
}

// quietAbsence has a member miss many compactions and few writes. It comes last, because Go etcd can need minutes to finish them.
func (p *planner) quietAbsence() {
	p.add(departure{isKilled: p.chance(50)})
	p.add(backgroundCompactions{p.between(150, 300)})
	p.add(comeback{})
	p.write("updates", p.puts(200, 400), 3, p.update)
}

func (p *planner) checkedCompaction() step {
	p.model.compact()
	return checkedCompaction{member: p.shape.IntN(clusterSize)}
}

func (p *planner) write(name string, count, clients int, next func() operation) {
	operations := make([]operation, count)
	for n := range operations {
		operations[n] = next()
		p.model.apply(operations[n])
	}
	p.addWrites(newWrites(name, operations, clients, 1+count/(requestsPerStep*p.scale)))
}

func (p *planner) addWrites(w writes) {
	for _, r := range slices.Concat(w.clients...) {
		p.requestCost = max(p.requestCost, r.cost())
	}
	p.add(w)
}

func (p *planner) add(s step) {
	p.steps = append(p.steps, s)
}

func (p *planner) put(key string) operation {
	return operation{key: key, value: p.mix.value(p.detail)}
}

// puts draws a weight between two numbers of KiB, and returns the number of puts that have it.
func (p *planner) puts(low, high int) int {
	return p.scale * p.mix.putsFor(p.between(low, high)*kib)
}

func (p *planner) between(low, high int) int {
	return low + p.shape.IntN(high-low+1)
}

func (p *planner) chance(percent int) bool {
	return p.shape.IntN(100) < percent
}

func (p *planner) newColdKey() string {
	p.coldKeys++
	return coldKey(p.coldKeys - 1)
}

func coldKey(n int) string {
	return fmt.Sprintf("/cold/%08d", n)
}

func leasedPrefix(lease int64) string {
	return fmt.Sprintf("/leased/%d/", lease)
}
