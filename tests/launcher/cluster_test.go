package launcher

import (
	"errors"
	"slices"
	"testing"
	"time"
)

func TestEachMemberOfAClusterIsToldOfAll(t *testing.T) {
	c, err := NewCluster(2, "/data")
	check(t, "", err)
	flags := c.Flags(1)
	for _, want := range []string{"--name=m1", "--data-dir=/data/m1", "--initial-cluster=m0=" + c[0].PeerURL + ",m1=" + c[1].PeerURL} {
		if !slices.Contains(flags, want) {
			t.Errorf("%q lacks %q", flags, want)
		}
	}
}

func TestAnAgreedLeaderNeedsEveryMember(t *testing.T) {
	status := func(s Status) (Status, error) {
		if s.ID == 0 {
			return s, errors.New("unreachable")
		}
		return s, nil
	}
	for _, c := range []struct {
		members        []Status
		leader, agreed uint64
	}{
		{[]Status{{1, 2}, {2, 2}}, 2, 2},
		{[]Status{{1, 0}, {2, 2}}, 2, 0},
		{[]Status{{1, 1}, {2, 2}}, 1, 0},
		{[]Status{{0, 0}, {2, 2}}, 2, 0},
		{[]Status{{1, 3}, {2, 3}}, 0, 0},
	} {
		if got, err := Leader(c.members, status); got.ID != c.leader || (err == nil) != (c.leader != 0) {
			t.Errorf("Leader(%v) = %v, %v", c.members, got, err)
		}
		if got, err := AgreedLeader(c.members, status); got.ID != c.agreed || (err == nil) != (c.agreed != 0) {
			t.Errorf("AgreedLeader(%v) = %v, %v", c.members, got, err)
		}
	}
}

func TestPollingEndsWithTheLastError(t *testing.T) {
	check(t, "connection refused", PollFor(time.Millisecond, time.Millisecond, never))
}
