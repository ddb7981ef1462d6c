package main

import (
	"context"
	"fmt"
	"net"
	"sync"
)

// A network is a bridge with a host for each member. The operator and the clients work on the host of the bridge.
// Each run has its own, so addresses and member IDs are the same in all.
type network struct {
	operator *host
	hosts    []*host
	// Guards isClosed: gRPC may still dial after its connection was closed.
	dialing  sync.Mutex
	isClosed bool
}

func (n *network) open() (err error) {
	if n.operator, err = newHost(); err != nil {
		return err
	}
	return n.operator.ip("link add name br0 address 02:00:00:00:00:fe type bridge", "address add 10.0.0.254/24 dev br0", "link set dev br0 up")
}

// addHost returns a new host on the bridge, and its address.
func (n *network) addHost() (*host, string, error) {
	h, err := newHost()
	n.hosts = append(n.hosts, h)
	if err != nil {
		return nil, "", err
	}
	port, address := fmt.Sprint("port", len(n.hosts)), fmt.Sprint("10.0.0.", len(n.hosts))
	err = h.ip(fmt.Sprintf("link add name eth0 type veth peer name %s netns %d", port, n.operator.thread),
		"address add "+address+"/24 dev eth0", "link set dev eth0 up", "link set dev lo up")
	if err != nil {
		return nil, "", err
	}
	return h, address, n.operator.ip("link set dev " + port + " master br0 up")
}

// dropPackets silently loses all that the host sends to the address, by sending it to a MAC address that no host has.
func (h *host) dropPackets(address string) error {
	return h.ip("neighbour replace " + address + " lladdr 02:00:00:00:00:00 dev eth0 nud permanent")
}

// dial connects from the operator's host, which reaches every other.
func (n *network) dial(ctx context.Context, address string) (connection net.Conn, err error) {
	n.dialing.Lock()
	defer n.dialing.Unlock()
	if n.isClosed {
		return nil, net.ErrClosed
	}
	err = n.operator.do(func() error {
		connection, err = new(net.Dialer).DialContext(ctx, "tcp4", address)
		return err
	})
	return connection, err
}

func (n *network) close() {
	n.dialing.Lock()
	defer n.dialing.Unlock()
	n.isClosed = true
	for _, h := range append(n.hosts, n.operator) {
		h.close()
	}
}
