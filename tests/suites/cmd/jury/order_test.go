package main

import (
	"strings"
	"testing"

	"github.com/anishathalye/porcupine"

	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
)

func txn(op model.EtcdOperation) model.EtcdRequest {
	return model.EtcdRequest{Type: model.Txn, Txn: &model.TxnRequest{OperationsOnSuccess: []model.EtcdOperation{op}}}
}

func put(value string) model.EtcdRequest {
	return txn(model.EtcdOperation{Type: model.PutOperation, Put: model.PutOptions{Key: "k", Value: model.ToValueOrHash(value)}})
}

var (
	get     = model.EtcdRequest{Type: model.Range, Range: &model.RangeRequest{RangeOptions: model.RangeOptions{Start: "k"}}}
	del     = txn(model.EtcdOperation{Type: model.DeleteOperation, Delete: model.DeleteOptions{Key: "k"}})
	grant   = model.EtcdRequest{Type: model.LeaseGrant, LeaseGrant: &model.LeaseGrantRequest{LeaseID: 1}}
	a, b    = put("a"), put("b")
	timeout = model.MaybeEtcdResponse{Error: "timeout"}
)

// succeeds is the last of requests, with the response that it gets after the others.
func succeeds(call, end int64, requests ...model.EtcdRequest) porcupine.Operation {
	state, op := model.DeterministicModel([]string{"k"}).Init().(model.EtcdState), porcupine.Operation{Call: call, Return: end}
	for _, request := range requests {
		op.Input = request
		state, op.Output = state.Step(request)
	}
	return op
}

func fails(call int64, request model.EtcdRequest) porcupine.Operation {
	return porcupine.Operation{Call: call, Return: call + 1, Input: request, Output: timeout}
}

type (
	wal     = []model.EtcdRequest
	history = []porcupine.Operation
)

// verdict gives each operation a client of its own, after the read that shows an empty database.
func verdict(persisted wal, seen history) error {
	var reports []report.ClientReport
	for id, op := range append(history{succeeds(1, 2, get)}, seen...) {
		op.ClientId = id
		reports = append(reports, report.ClientReport{ClientID: id, KeyValue: history{op}})
	}
	return validateHistory(reports, persisted)
}

func TestLinearizableHistoriesPass(t *testing.T) {
	for name, test := range map[string]struct {
		wal
		history
	}{
		"a read during a write":      {wal{a}, history{succeeds(10, 40, a), succeeds(20, 30, get)}},
		"a failed write acts late":   {wal{b, a}, history{fails(10, a), succeeds(20, 30, b), succeeds(40, 50, b, a, get)}},
		"a failed write is lost":     {wal{b}, history{fails(10, a), succeeds(20, 30, b), succeeds(40, 50, b, get)}},
		"the earlier of two deletes": {wal{a, del}, history{succeeds(10, 20, a), fails(60, del), fails(30, del), succeeds(40, 50, a, del, get)}},
		"equal writes":               {wal{del, grant, del}, history{succeeds(10, 90, del), succeeds(20, 30, del), succeeds(40, 50, grant)}},
		"entries without effect": {
			wal{a, del, del, del, del, del, b},
			history{fails(10, a), succeeds(20, 30, a, del), fails(40, del), fails(50, del), succeeds(60, 70, a, del, b)},
		},
	} {
		if err := verdict(test.wal, test.history); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestViolationsFail(t *testing.T) {
	const unexplained, unsent, early = "does not explain", "no request is left", "follows a later request"
	for name, test := range map[string]struct {
		wal
		history
		want string
	}{
		"a stale read":              {wal{a}, history{succeeds(10, 20, a), succeeds(30, 40, get)}, unexplained},
		"reads that go back":        {wal{a}, history{fails(10, a), succeeds(20, 30, a, get), succeeds(40, 50, get)}, unexplained},
		"a lost write":              {wal{a}, history{succeeds(10, 20, a), succeeds(30, 40, a, b)}, unexplained},
		"a read of a lost write":    {wal{a}, history{succeeds(10, 20, a), fails(30, b), succeeds(40, 50, a, b, get)}, unexplained},
		"reordered writes":          {wal{b, a}, history{succeeds(10, 20, b, a), succeeds(30, 40, b)}, unexplained},
		"one entry for two writes":  {wal{a, del}, history{succeeds(10, 20, a), succeeds(30, 50, a, del), succeeds(40, 60, a, del)}, unexplained},
		"a write applied twice":     {wal{a, a}, history{succeeds(10, 20, a)}, unsent},
		"a failed write twice":      {wal{a, a}, history{fails(10, a)}, unsent},
		"a read of a future write":  {wal{a}, history{succeeds(10, 20, a, get), fails(30, a)}, early},
		"a write before its sender": {wal{a, b}, history{succeeds(10, 20, a, b), fails(30, a)}, early},
	} {
		if err := verdict(test.wal, test.history); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestManyFailedWritesAreDecided(t *testing.T) {
	// Sixty deletions time out at a paused member, and every second one takes effect later.
	var persisted wal
	var seen history
	for i := range int64(60) {
		seen = append(seen, fails(10+2*i, del))
	}
	for i := range int64(30) {
		persisted = append(persisted, put(strings.Repeat("v", int(i))))
		seen = append(seen, succeeds(1000+10*i, 1005+10*i, persisted...))
		persisted = append(persisted, del)
	}
	if err := verdict(persisted, seen); err != nil {
		t.Error(err)
	}
	if verdict(persisted, append(seen, succeeds(2000, 2001, get))) == nil {
		t.Error("a stale read passes")
	}
}
