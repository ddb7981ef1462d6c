package main

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// How often the operator runs doctor for one incident.
const roundsMax = 10

// A treatment is an operator who does what doctor says, and who wants the data with the most acknowledged writes.
type treatment struct {
	*run
	// The findings whose harmless steps were taken.
	tried map[string]bool
	// The data that the operator has chosen last.
	chosen puts
}

// treat follows doctor until the cluster is whole, and returns its members. No acknowledged put that a member had at the beginning may be gone then.
func (r *run) treat() []*member {
	t := treatment{run: r, tried: map[string]bool{}}
	var existing puts
	for round := 1; r.isGoing(); round++ {
		d, truth := r.examine(r.members)
		if existing == nil {
			existing = puts{}
			for _, m := range r.members {
				maps.Copy(existing, r.held(m))
			}
		}
		if truth == changing || t.takeHarmlessSteps(d) || t.choose(d) {
			r.awaitWhole(mistakeDuration)
		} else if seen := r.observe(); seen.isWhole && d.Verdict != "critical" && r.beat(seen.servers[0]) == nil {
			t.checkData(existing, seen.servers)
			return seen.servers
		}
		if round == roundsMax {
			r.blame(fmt.Errorf("after %d rounds of advice the cluster is %s, and doctor says %v", round, truth, d))
		}
	}
	return nil
}

func (r *run) awaitWhole(limit time.Duration) {
	for end := time.Now().Add(limit); time.Now().Before(end) && r.isGoing() && !r.observe().isWhole; {
		time.Sleep(electionTimeout)
	}
}

// takeHarmlessSteps takes the steps outside the choices, once for each finding. It returns whether that may have changed something.
func (t *treatment) takeHarmlessSteps(d diagnosis) (hasActed bool) {
	for _, f := range d.Findings {
		// A finding gets more steps once there is a quorum.
		name := fmt.Sprint(f.Code, f.Members, f.Fix[0].Members, len(f.Fix))
		if t.tried[name] {
			continue
		}
		t.tried[name] = true
		t.outcome.tally.count("fixes of " + f.Code)
		for _, s := range f.Fix {
			if len(s.Keeps) == 0 && t.perform(f, s, nil) {
				hasActed = true
			}
		}
		if f.Code == "slow-disk" {
			for _, m := range t.named(f.Members) {
				m.disk.setLatency(0)
			}
		}
	}
	return hasActed
}

// choose takes a choice of the first finding that has some: the first one whose data no other choice beats.
func (t *treatment) choose(d diagnosis) bool {
	at := slices.IndexFunc(d.Findings, func(f finding) bool {
		return slices.ContainsFunc(f.Fix, func(s fixStep) bool { return len(s.Keeps) > 0 })
	})
	if at < 0 {
		return false
	}
	f, held := d.Findings[at], map[*member]puts{}
	for _, m := range t.members {
		held[m] = t.held(m)
	}
	var best *member
	var keeps []string
	for _, s := range f.Fix {
		for _, m := range t.named(s.Keeps) {
			if m.hasData() && (best == nil || len(held[m]) > len(held[best])) {
				best, keeps = m, s.Keeps
			}
		}
	}
	if best == nil {
		return false
	}
	t.does("choose the data of %v, as %s offers", best, f.Code)
	t.outcome.tally.count("choices in " + f.Code)
	t.chosen = held[best]
	for _, s := range f.Fix {
		if !slices.Equal(s.Keeps, keeps) {
			continue
		}
		for _, m := range t.named(s.Members) {
			if s.Action == "join" && held[m].surpasses(t.chosen) {
				t.blame(fmt.Errorf("%s offers no way to keep %s, which alone has %v", f.Code, m.name, t.chosen.lacking(held[m])))
			}
		}
		t.perform(f, s, best)
	}
	clear(t.tried)
	return true
}

func (t *treatment) checkData(existing puts, servers []*member) {
	// A database is behind its WAL by a moment.
	t.blame(t.retry(mistakeDuration, func() error {
		if gone := t.kept().lacking(existing); len(gone) > 0 {
			return fmt.Errorf("after the advice, no file has the acknowledged writes %v", gone)
		}
		for _, m := range servers {
			if gone := t.held(m).lacking(t.chosen); len(gone) > 0 {
				return fmt.Errorf("%s lacks %v of the data that the operator chose", m.name, gone)
			}
		}
		return nil
	}))
}

// named finds members by name or client URL.
func (r *run) named(names []string) []*member {
	return slices.DeleteFunc(slices.Clone(r.members), func(m *member) bool {
		return !slices.Contains(names, m.name) && !slices.Contains(names, m.clientURL())
	})
}
