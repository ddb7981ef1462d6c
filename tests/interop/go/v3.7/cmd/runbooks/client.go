package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

const (
	// Longer than the servers' own, so that their errors arrive.
	requestTimeout = 7 * time.Second
	// For requests that are repeated: one that is sent during an election may get no response.
	probeTimeout = 4 * electionTimeout
)

func call[Request, Response any](r *run, timeout time.Duration,
	method func(context.Context, *Request, ...grpc.CallOption) (*Response, error), request *Request) (*Response, error) {
	ctx, cancel := context.WithTimeout(r.ctx, timeout)
	defer cancel()
	return method(ctx, request)
}

// write mostly puts a new key, and otherwise overwrites or deletes one.
func (r *run) write(m *member) error {
	// A write that cannot be sent would only add doubt to the model.
	if _, err := r.status(m); err != nil {
		return err
	}
	key := r.newKey()
	value := fmt.Sprint("value-", r.writes)
	if settled := r.model.settled(); r.writes%3 == 0 && len(settled) > 1 {
		if key = settled[r.writes%len(settled)]; r.writes%2 == 0 {
			value = absent
		}
	}
	return r.set(m, key, value)
}

func (r *run) newKey() string {
	r.writes++
	return fmt.Sprintf("/key/%04d", r.writes)
}

func (r *run) set(m *member, key, value string) (err error) {
	if value == absent {
		_, err = call(r, requestTimeout, m.kv.DeleteRange, &pb.DeleteRangeRequest{Key: []byte(key)})
	} else {
		_, err = call(r, requestTimeout, m.kv.Put, &pb.PutRequest{Key: []byte(key), Value: []byte(value)})
	}
	r.model.record(key, value, err == nil)
	r.acknowledged[key+"="+value] = err == nil && value != absent
	r.does("write %s=%q through %v: error %v", key, value, m, err)
	return err
}

// read compares a linearizable read of all keys with the model.
func (r *run) read(m *member, timeout time.Duration) error {
	response, err := call(r, timeout, m.kv.Range, &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
	if err != nil {
		return err
	}
	served := map[string]string{}
	for _, kv := range response.Kvs {
		served[string(kv.Key)] = string(kv.Value)
	}
	delete(served, beatKey)
	if err = r.model.check(served); err != nil {
		r.violate(fmt.Errorf("%s serves wrong data: %w", m.name, err))
	}
	return err
}

// awaitServing fails the run unless each member acknowledges a write and then serves the right data. It returns those that do.
func (r *run) awaitServing(members ...*member) (serving []string) {
	if !r.does("await %v", members) {
		return nil
	}
	if r.middle != nil && len(members) > 1 {
		r.lead(r.middle)
	}
	hasWritten := map[*member]bool{}
	err := r.retry(r.timeout, func() error {
		failures := map[*member]error{}
		for _, m := range members {
			if !hasWritten[m] {
				if failures[m] = r.read(m, r.readTimeout()); failures[m] == nil {
					failures[m] = r.write(m)
				}
				hasWritten[m] = failures[m] == nil
			}
		}
		serving = nil
		var outages []error
		for _, m := range members {
			if failures[m] == nil {
				failures[m] = r.read(m, r.readTimeout())
			}
			if failures[m] == nil {
				serving = append(serving, m.name)
			} else {
				outages = append(outages, outage{m, failures[m]})
			}
		}
		return errors.Join(outages...)
	})
	if r.outcome.isViolation {
		return nil
	}
	r.fail(err)
	return serving
}

// An outage reads the server log only when it is printed.
type outage struct {
	member *member
	cause  error
}

func (o outage) Error() string {
	return fmt.Sprintf("%s does not serve: %s", o.member.name, cmp.Or(o.member.lastExit(), o.cause.Error()))
}

// readTimeout leaves room for the fsyncs that a read may wait for.
func (r *run) readTimeout() time.Duration {
	var slowest int64
	for _, m := range r.members {
		slowest = max(slowest, m.disk.latency.Load())
	}
	return probeTimeout + 4*time.Duration(slowest)
}

// watch lets time pass, in which the members may reject reads but must not serve wrong data.
func (r *run) watch(duration time.Duration, members ...*member) {
	r.does("watch %v for %v", members, duration)
	for end := time.Now().Add(duration); time.Now().Before(end) && r.isGoing(); time.Sleep(electionTimeout / 2) {
		for _, m := range members {
			_ = r.read(m, electionTimeout)
		}
	}
}
