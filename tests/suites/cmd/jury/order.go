package main

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
	"strings"

	"github.com/anishathalye/porcupine"

	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
)

// operation is a client's request with its response, and its position in the WAL.
type operation struct {
	porcupine.Operation
	// client is the index of its report.
	client   int
	request  model.EtcdRequest
	response model.MaybeEtcdResponse
	// position is 2i+1 for the write in entry i, and 2i for a read between that entry and the one before it.
	position int
}

func (op *operation) String() string {
	text := model.NonDeterministicModel(nil).DescribeOperation(op.request, op.response)
	return fmt.Sprintf("%s of client %d, from %.6f s to %.6f s", text, op.ClientId, float64(op.Call)/1e9, float64(op.Return)/1e9)
}

// replay is the WAL, as etcd's model executes it.
type replay struct {
	// states has the state before each entry, and the last state.
	states    []model.EtcdState
	writes    []string
	responses []model.MaybeEtcdResponse
	isTaken   []bool
}

// linearize checks that the WAL's order explains what the clients saw and agrees with real time. It then rewrites their reports as
// one sequence in that order, and returns the number of failed writes that had no effect and are left out.
//
// etcd's validator searches for an order, which takes time exponential in the number of failed writes. It confirms a sequence at once.
func linearize(reports []report.ClientReport, persisted []model.EtcdRequest) (int, error) {
	succeeded, failed := operations(reports)
	wal := newReplay(persisted, slices.Concat(succeeded, failed))
	if err := wal.placeSucceeded(succeeded); err != nil {
		return 0, err
	}
	effective, err := wal.placeFailed(failed)
	if err != nil {
		return 0, err
	}
	order := slices.Concat(succeeded, effective)
	slices.SortFunc(order, func(a, b *operation) int {
		return cmp.Or(cmp.Compare(a.position, b.position), cmp.Compare(a.Call, b.Call))
	})
	if err := checkRealTime(order); err != nil {
		return 0, err
	}
	for i := range reports {
		reports[i].KeyValue = nil
	}
	for i, op := range order {
		op.Call, op.Return = int64(2*i+1), int64(2*i+2)
		if op.response.Error != "" {
			// The validator would give a failed write other times, and try the history without it too.
			op.Output = model.MaybeEtcdResponse{Persisted: true}
		}
		reports[op.client].KeyValue = append(reports[op.client].KeyValue, op.Operation)
	}
	return len(failed) - len(effective), nil
}

// operations leaves out the failed reads, which tell nothing.
func operations(reports []report.ClientReport) (succeeded, failedWrites []*operation) {
	for client, seen := range reports {
		for _, it := range seen.KeyValue {
			op := &operation{Operation: it, client: client, request: it.Input.(model.EtcdRequest), response: it.Output.(model.MaybeEtcdResponse)}
			if op.response.Error == "" {
				succeeded = append(succeeded, op)
			} else if !op.request.IsRead() {
				failedWrites = append(failedWrites, op)
			}
		}
	}
	return succeeded, failedWrites
}

func newReplay(persisted []model.EtcdRequest, sent []*operation) *replay {
	var all []porcupine.Operation
	for _, op := range sent {
		all = append(all, op.Operation)
	}
	for _, request := range persisted {
		all = append(all, porcupine.Operation{Input: request})
	}
	first := model.DeterministicModel(model.ModelKeys(all)).Init().(model.EtcdState)
	wal := &replay{states: []model.EtcdState{first}, isTaken: make([]bool, len(persisted))}
	for i, request := range persisted {
		state, response := wal.states[i].Step(request)
		wal.states, wal.responses = append(wal.states, state), append(wal.responses, response)
		wal.writes = append(wal.writes, identify(request))
	}
	return wal
}

// identify returns a text that is equal for a client's write and its WAL entry, which lacks some options.
func identify(request model.EtcdRequest) string {
	switch request.Type {
	case model.LeaseGrant:
		return fmt.Sprint("grant ", request.LeaseGrant.LeaseID)
	case model.LeaseRevoke:
		return fmt.Sprint("revoke ", request.LeaseRevoke.LeaseID)
	case model.Txn:
		var text strings.Builder
		fmt.Fprint(&text, "txn ", request.Txn.Conditions)
		for _, op := range request.Txn.AllOperations() {
			fmt.Fprint(&text, " ", op.Type, " ", op.Range.Start, op.Delete.Key, op.Put.Key, op.Put.Value)
		}
		return text.String()
	}
	panic("the load sends no " + string(request.Type))
}

// placeSucceeded gives each operation the first position that explains its response, after those that returned before it began.
//
// Some fit in several positions, such as two deletions of a missing key. Those that returned first choose first, which leaves the most
// room for the others.
func (wal *replay) placeSucceeded(succeeded []*operation) error {
	slices.SortFunc(succeeded, func(a, b *operation) int { return cmp.Compare(a.Return, b.Return) })
	// reached[n] is the highest position of the first n.
	reached := []int{0}
	for placed, op := range succeeded {
		earlier := sort.Search(placed, func(i int) bool { return succeeded[i].Return >= op.Call })
		if !wal.place(op, reached[earlier]) {
			revision := wal.states[(reached[earlier]+1)/2].Revision
			return fmt.Errorf("revision %d was seen before this began, and the WAL does not explain it from there on: %s", revision, op)
		}
		reached = append(reached, max(reached[placed], op.position))
	}
	return nil
}

// place reports whether op fits in a position that is not below lowest.
func (wal *replay) place(op *operation, lowest int) bool {
	if op.request.IsRead() {
		for i := (lowest + 1) / 2; i < len(wal.states); i++ {
			if _, response := wal.states[i].Step(op.request); model.Match(op.response, response) {
				op.position = 2 * i
				return true
			}
		}
		return false
	}
	write := identify(op.request)
	for i := lowest / 2; i < len(wal.writes); i++ {
		if !wal.isTaken[i] && wal.writes[i] == write && model.Match(op.response, wal.responses[i]) {
			op.position, wal.isTaken[i] = 2*i+1, true
			return true
		}
	}
	return false
}

// placeFailed returns a failed write for each remaining entry that has changed something, the earliest if several are equal.
//
// An entry may be nobody's only if it changes no key: the client of a failed lease grant does not know the ID.
func (wal *replay) placeFailed(failed []*operation) ([]*operation, error) {
	slices.SortFunc(failed, func(a, b *operation) int { return cmp.Compare(a.Call, b.Call) })
	waiting, effective := map[string][]*operation{}, []*operation{}
	for _, op := range failed {
		write := identify(op.request)
		waiting[write] = append(waiting[write], op)
	}
	for i, write := range wal.writes {
		before, after := wal.states[i], wal.states[i+1]
		if wal.isTaken[i] || before.Equal(after) {
			continue
		}
		if senders := waiting[write]; len(senders) > 0 {
			senders[0].position, waiting[write] = 2*i+1, senders[1:]
			effective = append(effective, senders[0])
		} else if after.Revision != before.Revision {
			return nil, fmt.Errorf("no request is left that explains revision %d of the WAL: %s", after.Revision, write)
		}
	}
	return effective, nil
}

// checkRealTime fails if an operation returned before one began that precedes it. A failed write may take effect after it has returned.
func checkRealTime(order []*operation) error {
	var latest *operation
	for _, op := range order {
		if latest == nil || op.Call > latest.Call {
			latest = op
		}
		if op.response.Error == "" && op.Return < latest.Call {
			return fmt.Errorf("%s, follows a later request in the WAL: %s", op, latest)
		}
	}
	return nil
}
