// Command access makes every call as everybody, to our server and to Go's, and compares who is let in.
//
//	access --ours ENDPOINT --theirs ENDPOINT [--only-grpc]
//
// Both servers are new. Each cell of the table is a call, somebody who makes it, and a way to the server: gRPC, JSON or a
// websocket. What differs is printed, and the status is then 1.
package main

import (
	"flag"
	"fmt"
	"os"
)

func main() {
	ours := flag.String("ours", "", "host and port of our server")
	theirs := flag.String("theirs", "", "host and port of Go's server")
	onlyGRPC := flag.Bool("only-grpc", false, "leave out JSON and websockets")
	flag.Parse()
	table, err := fill(*ours, *theirs, *onlyGRPC)
	if err != nil {
		fmt.Fprintln(os.Stderr, "access:", err)
		os.Exit(1)
	}
	fmt.Printf("%d cells, %d of them refused, %d differ\n", table.cells, table.refused, table.differences)
	if table.differences > 0 {
		os.Exit(1)
	}
}

// table is what was compared.
type table struct {
	onlyGRPC    bool
	cells       int
	refused     int
	differences int
}

// fill makes all calls, first while authentication is off.
func fill(ours, theirs string, onlyGRPC bool) (*table, error) {
	servers, err := connect(ours, theirs)
	if err != nil {
		return nil, err
	}
	t := table{onlyGRPC: onlyGRPC}
	for _, request := range furniture {
		if err := servers.settle(request); err != nil {
			return nil, err
		}
	}
	for _, who := range []identity{
		{name: "anybody", mayEverything: true}, {name: "anybody with a token", token: "nonsense", mayEverything: true},
	} {
		t.try(servers, who)
	}
	for _, request := range enabling {
		if err := servers.settle(request); err != nil {
			return nil, err
		}
	}
	for _, who := range identities {
		if err := servers.logIn(who); err != nil {
			return nil, err
		}
		t.try(servers, who)
	}
	return &t, nil
}

// try makes every call of one somebody.
func (t *table) try(servers *pair, who identity) {
	for _, call := range calls {
		if who.mayEverything && call.locksOut {
			continue
		}
		for _, way := range call.ways() {
			if t.onlyGRPC && way.name != byGRPC.name {
				continue
			}
			ours, theirs := way.ask(servers.ours, who, call), way.ask(servers.theirs, who, call)
			t.cells++
			if theirs.isRefused {
				t.refused++
			}
			// Go etcd takes the JWT of a deleted user, or from before a new password, for RPCs without keys (docs/internals/differences.md).
			hasEnded := who.gone != nil && ours.text == "InvalidArgument: etcdserver: revision of auth store is old"
			if ours.text != theirs.text && !hasEnded {
				t.differences++
				fmt.Printf("==== %s as %s by %s\n-- ours: %s\n-- Go:   %s\n", call, who.name, way.name, ours.text, theirs.text)
			}
		}
	}
}
