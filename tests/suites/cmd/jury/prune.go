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
