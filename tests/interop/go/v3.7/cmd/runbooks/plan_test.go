package main

import (
	"slices"
	"testing"
)

func TestAPlanDependsOnlyOnItsSeed(t *testing.T) {
	if a, b := draw(7), draw(7); !slices.Equal(a.steps, b.steps) {
		t.Errorf("%v\ndiffers from\n%v", a, b)
	}
	if other := draw(7 + uint64(len(themes))); slices.Equal(draw(7).steps, other.steps) {
		t.Errorf("two seeds of one theme give %v", other)
	}
}

func TestAHundredSeedsUseEveryProcedure(t *testing.T) {
	drawn := map[action]bool{}
	for seed := range uint64(100) {
		for _, s := range draw(seed + 1).steps {
			drawn[s.action] = true
			if procedures[s.action] == nil {
				t.Errorf("no procedure for %q", s.action)
			}
		}
	}
	for a := range procedures {
		if !drawn[a] {
			t.Errorf("never drawn: %q", a)
		}
	}
}

func TestNoPlanUsesAMemberThatStaysDownOrLosesAnother(t *testing.T) {
	checked := 0
	for seed := range uint64(300) {
		p := draw(seed)
		at := slices.IndexFunc(p.steps, func(s step) bool { return s.action == stayDown })
		if at < 0 {
			continue
		}
		for _, s := range p.steps[at+1:] {
			checked++
			isLoss := slices.Contains([]action{wipe, emptyFounder, replace, replaceEarly, revert, loseQuorum, breakLink}, s.action)
			if down := p.steps[at].member; isLoss || s.member == down || s.other == down {
				t.Errorf("%q in %v", s, p)
			}
		}
	}
	if checked == 0 {
		t.Error("no step runs while a member is down")
	}
}

func TestABrokenLinkLimitsWhoMayLoseDataAndWhoMaySurvive(t *testing.T) {
	state := situation{down: none, middle: none}
	state.apply(step{action: breakLink, member: 0, other: 2})
	for _, c := range []struct {
		step
		isAllowed bool
	}{
		{step{action: wipe, member: 0, other: 1}, true},
		{step{action: wipe, member: 1, other: 0}, false},
		{step{action: force, member: 1, other: 0}, true},
		{step{action: force, member: 2, other: 0}, false},
	} {
		if state.allows(c.step) != c.isAllowed {
			t.Errorf("%q: allowed is not %t", c.step, c.isAllowed)
		}
	}
}
