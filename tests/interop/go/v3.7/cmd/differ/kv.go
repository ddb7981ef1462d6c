package main

import (
	"bytes"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func (d *dice) rangeRequest() *pb.RangeRequest {
	request := &pb.RangeRequest{Key: d.key(), Limit: d.limit(), Revision: d.revision()}
	request.RangeEnd = d.rangeEnd(request.Key)
	if d.oneIn(4) {
		request.Key, request.RangeEnd = []byte{0}, []byte{0} // everything
	}
	if d.oneIn(3) {
		request.SortOrder = pb.RangeRequest_SortOrder(d.enum(3))
		request.SortTarget = pb.RangeRequest_SortTarget(d.enum(5))
	}
	request.Serializable = d.oneIn(4)
	request.KeysOnly = d.oneIn(6)
	request.CountOnly = d.oneIn(10)
	request.MinModRevision, request.MaxModRevision = d.bound(), d.bound()
	request.MinCreateRevision, request.MaxCreateRevision = d.bound(), d.bound()
	return request
}

func (d *dice) putRequest() *pb.PutRequest {
	request := &pb.PutRequest{Key: d.key(), Value: d.value(), PrevKv: d.oneIn(3)}
	if d.oneIn(10) {
		request.IgnoreValue = true
		if !d.oneIn(5) {
			request.Value = nil
		}
	}
	request.IgnoreLease = d.oneIn(10)
	if d.oneIn(20) {
		request.Lease = d.lease()
	}
	return request
}

func (d *dice) deleteRequest() *pb.DeleteRangeRequest {
	request := &pb.DeleteRangeRequest{Key: d.key(), PrevKv: d.oneIn(3)}
	if d.oneIn(10) { // or little would be left
		request.RangeEnd = d.rangeEnd(request.Key)
	}
	return request
}

// txnRequest is a transaction at whose revision Go members can be compacted.
func (d *dice) txnRequest() *pb.TxnRequest {
	for {
		request := d.txnOfDepth(0)
		if !fatalCompaction.applies(hasOverlookedDuplicate(request)) {
			return request
		}
	}
}

func (d *dice) survivableTxn() *pb.TxnRequest {
	request := d.txnOfDepth(0)
	if hasOverlookedDuplicate(request) {
		keepNothing(request)
	}
	return request
}

func keepNothing(request *pb.TxnRequest) {
	for _, operation := range slices.Concat(request.Success, request.Failure) {
		if put := operation.GetRequestPut(); fatalPut.applies(put.GetIgnoreValue() || put.GetIgnoreLease()) {
			put.IgnoreValue, put.IgnoreLease = false, false
		} else if nested := operation.GetRequestTxn(); nested != nil {
			keepNothing(nested)
		}
	}
}

// deepestTxn is how many transactions lie in one another at most.
const deepestTxn = 4

func (d *dice) txnOfDepth(depth int) *pb.TxnRequest {
	request := &pb.TxnRequest{}
	for range d.IntN(3) {
		request.Compare = append(request.Compare, d.compare())
	}
	request.Success, request.Failure = d.operations(depth), d.operations(depth)
	return request
}

func (d *dice) operations(depth int) []*pb.RequestOp {
	var operations []*pb.RequestOp
	count := d.IntN(5)
	if d.oneIn(100) {
		count = d.IntN(20)
	}
	writes := !d.oneIn(4)
	for range count {
		operations = append(operations, d.operation(depth, writes))
	}
	return operations
}

func (d *dice) operation(depth int, writes bool) *pb.RequestOp {
	switch kind := d.IntN(10); {
	case d.oneIn(300):
		return &pb.RequestOp{}
	case !writes || kind < 3:
		request := d.rangeRequest()
		if d.oneIn(2) {
			request.Revision = 0 // or few transactions would be carried out
		}
		return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: request}}
	case kind < 6:
		return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: d.putRequest()}}
	case kind < 8 || depth+1 == deepestTxn:
		return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: d.deleteRequest()}}
	default:
		return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: d.txnOfDepth(depth + 1)}}
	}
}

func (d *dice) compare() *pb.Compare {
	compare := &pb.Compare{
		Key:    d.key(),
		Result: pb.Compare_CompareResult(d.enum(4)),
		Target: pb.Compare_CompareTarget(d.enum(5)),
	}
	if d.oneIn(4) {
		compare.RangeEnd = d.rangeEnd(compare.Key)
	}
	union := compare.Target
	if d.oneIn(20) {
		union = pb.Compare_CompareTarget(d.IntN(6)) // of another kind, or none
	}
	switch union {
	case pb.Compare_VERSION:
		compare.TargetUnion = &pb.Compare_Version{Version: int64(d.IntN(4))}
	case pb.Compare_CREATE:
		compare.TargetUnion = &pb.Compare_CreateRevision{CreateRevision: d.revision()}
	case pb.Compare_MOD:
		compare.TargetUnion = &pb.Compare_ModRevision{ModRevision: d.revision()}
	case pb.Compare_VALUE:
		compare.TargetUnion = &pb.Compare_Value{Value: d.value()}
	case pb.Compare_LEASE:
		compare.TargetUnion = &pb.Compare_Lease{Lease: int64(d.IntN(3))}
	}
	return compare
}

// hasOverlookedDuplicate tells whether a branch puts a key that lies inside an open-ended delete of the same branch.
func hasOverlookedDuplicate(request *pb.TxnRequest) bool {
	for _, branch := range [][]*pb.RequestOp{request.Success, request.Failure} {
		if _, ok := writesOf(branch, true); ok {
			continue
		}
		if _, ok := writesOf(branch, false); ok {
			return true
		}
	}
	return false
}

// writes are the keys that a list of operations puts, and what it deletes.
type writes struct {
	puts    [][]byte
	deletes []*pb.DeleteRangeRequest
}

// writesOf is false if a key is put twice or inside a delete, by etcd's rule. Without openEnds, deletes without an end
// count as empty, as they do in etcd.
func writesOf(operations []*pb.RequestOp, openEnds bool) (writes, bool) {
	var all writes
	for _, operation := range operations {
		if request := operation.GetRequestDeleteRange(); request != nil {
			all.deletes = append(all.deletes, request)
		}
	}
	for _, operation := range operations {
		request := operation.GetRequestTxn()
		if request == nil {
			continue
		}
		then, thenOk := writesOf(request.Success, openEnds)
		otherwise, otherwiseOk := writesOf(request.Failure, openEnds)
		puts := append(then.puts, otherwise.puts...)
		if !thenOk || !otherwiseOk || all.hasAny(puts, openEnds) {
			return all, false
		}
		all.puts = append(all.puts, puts...)
		all.deletes = append(append(all.deletes, then.deletes...), otherwise.deletes...)
	}
	for _, operation := range operations {
		if request := operation.GetRequestPut(); request != nil {
			if all.hasAny([][]byte{request.Key}, openEnds) {
				return all, false
			}
			all.puts = append(all.puts, request.Key)
		}
	}
	return all, true
}

func (w *writes) hasAny(keys [][]byte, openEnds bool) bool {
	for _, key := range keys {
		for _, put := range w.puts {
			if bytes.Equal(put, key) {
				return true
			}
		}
		for _, deleted := range w.deletes {
			if isInside(key, deleted.Key, deleted.RangeEnd, openEnds) {
				return true
			}
		}
	}
	return false
}

func isInside(key, start, end []byte, openEnds bool) bool {
	if len(end) == 0 {
		return bytes.Equal(key, start)
	}
	isOpen := openEnds && len(end) == 1 && end[0] == 0
	return bytes.Compare(key, start) >= 0 && (isOpen || bytes.Compare(key, end) < 0)
}
