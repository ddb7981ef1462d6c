package main

import (
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
)

// repeatable identifies a write that clients may send many times: the deletion of a key, or the grant or revocation of a lease.
type repeatable struct {
	kind  model.RequestType
	key   string
	lease int64
}

func asRepeatable(request model.EtcdRequest) (repeatable, bool) {
	switch request.Type {
	case model.LeaseGrant:
		return repeatable{kind: request.Type, lease: request.LeaseGrant.LeaseID}, true
	case model.LeaseRevoke:
		return repeatable{kind: request.Type, lease: request.LeaseRevoke.LeaseID}, true
	case model.Txn:
		if ops := request.Txn.AllOperations(); len(ops) == 1 && ops[0].Type == model.DeleteOperation {
			return repeatable{kind: request.Type, key: ops[0].Delete.Key}, true
		}
	}
	return repeatable{}, false
}

// dropIneffective removes the failed repeatable writes that cannot have had an effect, and returns their number.
//
// The validator does that only for unique writes. It lets each of the others take effect at any later time, which doubles its
// search. Removing one takes a possible explanation away, so it cannot hide a violation.
func dropIneffective(reports []report.ClientReport, persisted []model.EtcdRequest) int {
	inWAL, succeeded, dropped := map[repeatable]int{}, map[repeatable]int{}, 0
	for _, request := range persisted {
		if write, ok := asRepeatable(request); ok {
			inWAL[write]++
		}
	}
	for _, client := range reports {
		for _, op := range client.KeyValue {
			if write, ok := asRepeatable(op.Input.(model.EtcdRequest)); ok && op.Output.(model.MaybeEtcdResponse).Error == "" {
				succeeded[write]++
			}
		}
	}
	for i, client := range reports {
		reports[i].KeyValue = nil
		isKept := map[repeatable]bool{}
		for _, op := range client.KeyValue {
			write, ok := asRepeatable(op.Input.(model.EtcdRequest))
			// A lease is revoked only once. A client that missed the response keeps trying, and its first attempt stands for all.
			isExplained := inWAL[write] == succeeded[write] || write.kind == model.LeaseRevoke && (succeeded[write] > 0 || isKept[write])
			if ok && isExplained && op.Output.(model.MaybeEtcdResponse).Error != "" {
				dropped++
				continue
			}
			isKept[write] = true
			reports[i].KeyValue = append(reports[i].KeyValue, op)
		}
	}
	return dropped
}

// identify returns a value that is equal for a client's write and its WAL entry. Each put has a value of its own.
func identify(request model.EtcdRequest) (id any, isUnique bool) {
	if write, ok := asRepeatable(request); ok {
		return write, false
	}
	if request.Type == model.Txn {
		for _, op := range request.Txn.AllOperations() {
			if op.Type == model.PutOperation {
				return model.PutOptions{Key: op.Put.Key, Value: op.Put.Value}, true
			}
		}
	}
	return nil, false
}

// delayFailed lets each failed write begin no earlier than the puts that precede it in the WAL.
//
// A write that timed out at a paused member takes effect seconds later. The validator would place it at once, and backtrack through
// all orders of the operations in between. A later start only takes explanations away.
func delayFailed(reports []report.ClientReport, persisted []model.EtcdRequest) {
	began, earliest, latest := map[any]int64{}, map[any]int64{}, int64(0)
	for _, client := range reports {
		for _, op := range client.KeyValue {
			if id, isUnique := identify(op.Input.(model.EtcdRequest)); isUnique {
				began[id] = op.Call
			}
		}
	}
	for _, request := range persisted {
		id, _ := identify(request)
		if _, isKnown := earliest[id]; id != nil && !isKnown {
			earliest[id], latest = latest, max(latest, began[id])
		}
	}
	for _, client := range reports {
		for i := range client.KeyValue {
			op := &client.KeyValue[i]
			if id, _ := identify(op.Input.(model.EtcdRequest)); op.Output.(model.MaybeEtcdResponse).Error != "" {
				// The validator ignores when a failed write returned, and no operation follows it in its stream.
				op.Call = max(op.Call, earliest[id])
				op.Return = max(op.Return, op.Call+1)
			}
		}
	}
}
