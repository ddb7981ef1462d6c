package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"oxetcd.test/launcher"
)

const (
	clusterSize  = 3
	pollInterval = 20 * time.Millisecond
	// A read that is sent during an election may get no response.
	probeTimeout = 2 * time.Second
)

var errAlarm = errors.New("alarm raised")

// clustersCreated gives each cluster its own loopback addresses.
var clustersCreated atomic.Uint32

// A cluster is the state of one run.
type cluster struct {
	members []*member
	// Whether this run sets the limits.
	isReference bool
	// The member that was stopped last.
	departed *member
	// The number of the current step, from 1.
	step     int
	inUse    []reading
	contents []content
}

// newCluster only describes the members. The server logs go into `directory`.
func newCluster(p program, given limits, directory string, onExit func(error)) *cluster {
	c, number := &cluster{isReference: given.quota == 0}, clustersCreated.Add(1)
	var peers launcher.Cluster
	for i := range clusterSize {
		m := &member{name: memberName(i), host: fmt.Sprintf("127.%d.%d.%d", number>>8&255, number&255, i+1), program: p, onExit: onExit}
		m.logPath = logPath(directory, m.name)
		c.members = append(c.members, m)
		peers = append(peers, launcher.Member{Name: m.name, DataDir: filepath.Join(directory, m.name, "data"),
			ClientURL: "http://" + m.host + ":2379", PeerURL: "http://" + m.host + ":2380"})
	}
	var flags []string
	if given.quota > 0 {
		flags = append(flags, fmt.Sprint("--quota-backend-bytes=", given.quota))
	}
	if *electionTimeout > 0 {
		flags = append(flags, fmt.Sprint("--election-timeout=", electionTimeout.Milliseconds()))
	}
	for i, m := range c.members {
		m.flags = append(peers.Flags(i), flags...)
	}
	return c
}

func memberName(n int) string {
	return fmt.Sprint("m", n)
}

func logPath(directory, member string) string {
	return filepath.Join(directory, member+".log")
}

func (c *cluster) running() []*member {
	return slices.DeleteFunc(slices.Clone(c.members), func(m *member) bool { return m.process == nil })
}

func (c *cluster) pick(n int) *member {
	running := c.running()
	return running[n%len(running)]
}

func (c *cluster) after(m *member) *member {
	return c.members[(slices.Index(c.members, m)+1)%clusterSize]
}

// awaitLeader waits until all running members follow one of them and have caught up, so that no request fails for a planned election.
func (c *cluster) awaitLeader(ctx context.Context) (leader *member, err error) {
	status := func(m *member) (launcher.Status, error) {
		status, err := m.status(ctx)
		return launcher.Status{ID: status.GetHeader().GetMemberId(), Leader: status.GetLeader()}, err
	}
	err = launcher.Poll(ctx, pollInterval, func() (err error) {
		if leader, err = launcher.AgreedLeader(c.running(), status); err != nil {
			return err
		}
		return c.probe(ctx)
	})
	return leader, err
}

// probe sends a linearizable read to each running member.
func (c *cluster) probe(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, max(probeTimeout, *electionTimeout))
	defer cancel()
	for _, m := range c.running() {
		if _, err := m.kv.Range(ctx, &pb.RangeRequest{Key: []byte("/tick")}); err != nil {
			return m.blame("catching up", err)
		}
	}
	return nil
}

// inspect records the database sizes, and returns an error if a member has raised an alarm.
func (c *cluster) inspect(ctx context.Context) error {
	var alarm error
	for _, m := range c.running() {
		status, err := m.status(ctx)
		if err != nil {
			return err
		}
		for _, text := range status.Errors {
			isOwn := strings.Contains(text, fmt.Sprint(status.Header.MemberId))
			if strings.Contains(text, "alarm:") && (isOwn || alarm == nil) {
				alarm = m.blame("status", fmt.Errorf("%w (%s) at a dbSize of %s MiB", errAlarm, strings.TrimSpace(text), mebibytes(int(status.DbSize))))
			}
		}
	}
	return alarm
}
