package main

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
)

// callsPerRestart is how often oxetcd is killed, so that it restores its state and replays entries.
const callsPerRestart = 700

// compareMixed runs one script against a mixed cluster and compares the members' states after every few calls.
func compareMixed(comparison comparison, calls, every int) (err error) {
	start := time.Now()
	c := &mixedCluster{comparison: comparison, tokens: map[string]string{}}
	if err := os.Mkdir(c.directory, 0o700); err != nil {
		return err
	}
	defer os.RemoveAll(c.directory)
	defer func() { err = errors.Join(err, c.kill()) }()
	if err := c.setUp(); err != nil {
		return err
	}
	known := &state{revision: 1, longestKey: 1 + int(c.script.seed%3)}
	var history []string
	succeeded := 0
	for number := 1; number <= calls; number++ {
		d := mixedDice{dice: newDice(c.script.seed, uint64(number), known), minor: c.minor}
		d.member = d.IntN(mixedMembers)
		user, request := d.request()
		response := c.ask(d.member, user, request)
		history = append(history, fmt.Sprintf("%d: m%d as %q: %.600s: %s %s", number, d.member, user, request, response.code, response.text))
		if response.code == codes.OK {
			succeeded++
			if compaction, ok := request.request.(*pb.CompactionRequest); ok {
				known.compacted = compaction.Revision
				known.revision = max(known.revision, known.compacted)
			}
		}
		if err := c.afterCall(d, number, number%every == 0 || number == calls); err != nil {
			recent := strings.Join(history[max(0, number-changesShown):], "\n")
			return fmt.Errorf("%w\nafter:\n%s\nto find the call, repeat with --seed %d --every 1", err, recent, c.script.seed)
		}
	}
	fmt.Printf("seed %d with etcd 3.%d.%d: %d calls, %d of them rejected, up to revision %d, in %.1f s\n",
		c.script.seed, c.minor, c.patch, calls, calls-succeeded, known.revision, time.Since(start).Seconds())
	if succeeded < calls/10 {
		return fmt.Errorf("only %d of %d calls succeeded, which proves little", succeeded, calls)
	}
	return c.outerRangeIsIgnored()
}

func (c *mixedCluster) setUp() error {
	for index := range mixedMembers {
		if err := c.start(index); err != nil {
			return err
		}
	}
	if err := c.settle(); err != nil {
		return err
	}
	for _, request := range mixedSetup() {
		if _, err := c.mustAsk(1, request); err != nil {
			return err
		}
	}
	return nil
}

func (c *mixedCluster) afterCall(d mixedDice, number int, comparesStates bool) error {
	restarts := number%callsPerRestart == 0
	if restarts {
		if err := c.members[oxetcd].kill(); err != nil {
			return err
		}
		if err := c.start(oxetcd); err != nil {
			return err
		}
	}
	if restarts || comparesStates {
		if err := c.agreesWith(1, 2); err != nil {
			return err
		}
	}
	if !d.oneIn(3) {
		return nil
	}
	user, read := pick(d, mixedNames...), call{kvRange, &pb.RangeRequest{Key: d.key(), RangeEnd: d.key()}}
	return retry(agreeTimeout, func() (err error) {
		// Shows a wrong permission check much sooner than a write that depends on it would.
		ours, theirs := c.ask(oxetcd, user, read), c.ask(1, user, read)
		if ours.code != theirs.code {
			return fmt.Errorf("%s as %q: oxetcd: %s, Go: %s", read, user, ours.shown(kvRange), theirs.shown(kvRange))
		}
		d.state.revision, err = c.revisionOf(1)
		return err
	})
}

// outerRangeIsIgnored sends a Go member a transaction whose range fails. Up to 3.6 that member rejects it and the other
// applies it, so this comes last. oxetcd must decide as the other one.
func (c *mixedCluster) outerRangeIsIgnored() error {
	var active pb.AlarmResponse
	if err := c.get(1, call{maintenanceAlarm, &pb.AlarmRequest{}}, &active); err != nil {
		return err
	}
	for _, alarm := range active.Alarms {
		request := &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, MemberID: alarm.MemberID, Alarm: alarm.Alarm}
		if _, err := c.mustAsk(1, call{maintenanceAlarm, request}); err != nil {
			return err
		}
	}
	key := []byte("last")
	request := call{kvTxn, txnOf(putOp(&pb.PutRequest{Key: key}), rangeOp(&pb.RangeRequest{Key: key, Revision: 1 << 40}))}
	if response := c.ask(1, rootUser, request); response.code != codes.OutOfRange {
		return fmt.Errorf("%s: %s", request, response.shown(kvTxn))
	}
	return c.agreesWith(2)
}
