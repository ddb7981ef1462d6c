package main

import (
	"bytes"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// stableSort is the longest list that Go sorts without changing the order of equal elements.
const stableSort = 12

// levelTies puts pairs that are equal under the sort of a range in the order of their keys: etcd promises none, and ours
// differs (docs/internals/differences.md, ties). Which of them come before a limit is open too.
func levelTies(request *pb.RangeRequest, response *pb.RangeResponse) {
	if request.SortTarget == pb.RangeRequest_KEY || response.Count <= stableSort {
		return
	}
	for start := 0; start < len(response.Kvs); {
		end := start + 1
		for end < len(response.Kvs) && isTie(request, response.Kvs[start], response.Kvs[end]) {
			end++
		}
		ties := response.Kvs[start:end]
		slices.SortFunc(ties, func(a, b *mvccpb.KeyValue) int { return bytes.Compare(a.Key, b.Key) })
		if end == len(response.Kvs) && response.More {
			for index := range ties {
				ties[index] = &mvccpb.KeyValue{}
			}
		}
		start = end
	}
}

func isTie(request *pb.RangeRequest, a, b *mvccpb.KeyValue) bool {
	switch request.SortTarget {
	case pb.RangeRequest_VERSION:
		return a.Version == b.Version
	case pb.RangeRequest_CREATE:
		return a.CreateRevision == b.CreateRevision
	case pb.RangeRequest_MOD:
		return a.ModRevision == b.ModRevision
	default:
		return bytes.Equal(a.Value, b.Value) // without values, any two may be
	}
}

// levelTiesOfTxn does so in the answers of all ranges of a transaction.
func levelTiesOfTxn(request *pb.TxnRequest, response *pb.TxnResponse) {
	operations := request.Failure
	if response.Succeeded {
		operations = request.Success
	}
	for index, answer := range response.Responses {
		if index >= len(operations) {
			return
		}
		if request := operations[index].GetRequestRange(); request != nil && answer.GetResponseRange() != nil {
			levelTies(request, answer.GetResponseRange())
		}
		if request := operations[index].GetRequestTxn(); request != nil && answer.GetResponseTxn() != nil {
			levelTiesOfTxn(request, answer.GetResponseTxn())
		}
	}
}
