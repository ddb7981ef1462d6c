package launcher

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
)

// A Cluster is the members that start together.
type Cluster []Member

// NewCluster describes the members m0, m1, … as [NewMember] does, with their data directories in directory.
func NewCluster(size int, directory string) (Cluster, error) {
	var cluster Cluster
	for i := range size {
		name := fmt.Sprint("m", i)
		member, err := NewMember(name, filepath.Join(directory, name))
		if err != nil {
			return nil, err
		}
		cluster = append(cluster, member)
	}
	return cluster, nil
}

// InitialCluster returns the value of --initial-cluster.
func (c Cluster) InitialCluster() string {
	var peers []string
	for _, m := range c {
		peers = append(peers, cmp.Or(m.Name, "default")+"="+m.PeerURL)
	}
	return strings.Join(peers, ",")
}

// Flags returns the flags of the member at index.
func (c Cluster) Flags(index int) []string {
	return c[index].Flags(c.InitialCluster())
}

// A Status is a member's own ID and that of its leader, from the Status RPC.
type Status struct {
	ID, Leader uint64
}

// ErrNoLeader is the error of [Leader] and [AgreedLeader] during an election.
var ErrNoLeader = errors.New("the members do not agree on a leader")

// Leader returns the first member that claims to lead. It skips a member whose status fails.
func Leader[M any](members []M, status func(M) (Status, error)) (none M, err error) {
	for _, m := range members {
		if s, err := status(m); err == nil && s.Leader == s.ID {
			return m, nil
		}
	}
	return none, ErrNoLeader
}

// AgreedLeader returns the member that all members follow. It fails if the status of one fails.
func AgreedLeader[M any](members []M, status func(M) (Status, error)) (none M, err error) {
	byID := map[uint64]M{}
	followed := map[uint64]bool{}
	var leaderID uint64
	for _, m := range members {
		s, err := status(m)
		if err != nil {
			return none, err
		}
		byID[s.ID] = m
		followed[s.Leader] = true
		leaderID = s.Leader
	}
	leader, isMember := byID[leaderID]
	if !isMember || len(followed) > 1 {
		return none, ErrNoLeader
	}
	return leader, nil
}
