package main

import (
	"context"
	"fmt"
	"hash/crc32"
	"slices"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

const (
	// The default of --max-txn-ops.
	txnOperationsMax = 128
	// What Go's quota check adds to the key and value of each put.
	quotaOverhead = 256
)

// An operation is a put, or without a value a deletion.
type operation struct {
	key   string
	value []byte
	lease int64
}

// A request is one RPC: a put, a deletion or a transaction of several.
type request []operation

// cost is at least what Go etcd adds to the database size before it compares that with the quota.
func (r request) cost() (bytes int) {
	for _, o := range r {
		bytes += quotaOverhead + len(o.key) + len(o.value)
	}
	return bytes
}

// writes is the step in which clients send their requests concurrently, each one at a time.
type writes struct {
	name    string
	clients [][]request
}

// newWrites gives each key to one client, so that the result does not depend on timing.
func newWrites(name string, operations []operation, clients, operationsPerRequest int) writes {
	w := writes{name, make([][]request, clients)}
	for _, o := range operations {
		requests := &w.clients[crc32.ChecksumIEEE([]byte(o.key))%uint32(clients)]
		if last := len(*requests) - 1; last >= 0 && (*requests)[last].hasRoom(o, operationsPerRequest) {
			(*requests)[last] = append((*requests)[last], o)
		} else {
			*requests = append(*requests, request{o})
		}
	}
	return w
}

func (r request) hasRoom(o operation, operationsMax int) bool {
	return len(r) < min(operationsMax, txnOperationsMax) && r.cost()+len(o.value) <= valueBytesMax &&
		!slices.ContainsFunc(r, func(other operation) bool { return other.key == o.key })
}

func (w writes) String() string {
	requests, operations, bytes := 0, 0, 0
	for _, r := range slices.Concat(w.clients...) {
		requests, operations, bytes = requests+1, operations+len(r), bytes+r.cost()-len(r)*quotaOverhead
	}
	return fmt.Sprintf("%s: %d operations of %s MiB in %d requests from %d clients", w.name, operations, mebibytes(bytes), requests, len(w.clients))
}

// run spreads each client's requests over the running members.
func (w writes) run(ctx context.Context, c *cluster) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	members := c.running()
	var clients sync.WaitGroup
	for client, requests := range w.clients {
		clients.Go(func() {
			for n, r := range requests {
				m := members[(client+n)%len(members)]
				if err := r.send(ctx, m.kv); err != nil {
					cancel(m.blame("write", err))
					return
				}
			}
		})
	}
	clients.Wait()
	return context.Cause(ctx)
}

func (r request) send(ctx context.Context, kv pb.KVClient) (err error) {
	txn := &pb.TxnRequest{}
	for _, o := range r {
		txn.Success = append(txn.Success, o.requestOp())
	}
	switch first := txn.Success[0]; {
	case len(r) > 1:
		_, err = kv.Txn(ctx, txn)
	case first.GetRequestPut() != nil:
		_, err = kv.Put(ctx, first.GetRequestPut())
	default:
		_, err = kv.DeleteRange(ctx, first.GetRequestDeleteRange())
	}
	return err
}

func (o operation) requestOp() *pb.RequestOp {
	if o.value == nil {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte(o.key)}}}
	}
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(o.key), Value: o.value, Lease: o.lease}}}
}
