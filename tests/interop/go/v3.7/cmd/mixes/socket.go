package main

import (
	"context"
	"net"
	"time"
)

// A pace is how a client reads its socket once the load has begun.
type pace string

const (
	fast   pace = "fast"
	slow   pace = "slow"   // takes slowReading for all that it expects
	paused pace = "paused" // reads nothing until the other clients have finished
	never  pace = "unread" // reads nothing

	slowReading = 2 * time.Second
)

func (p pace) stalls() bool {
	return p == paused || p == never
}

// suffix extends a label.
func (p pace) suffix() string {
	return either(p == fast, "", ","+string(p))
}

// dialer connects from the group's next source address. `expectedBytes` sets the rate of a slow client.
func (g *group) dialer(p pace, expectedBytes int) func(context.Context, string) (net.Conn, error) {
	source := net.IPv4(127, 0, 0, 1)
	if g.mix.addresses > 0 {
		source = net.IPv4(127, 1, byte(g.number), byte(1+g.peers%g.mix.addresses))
	}
	g.peers++
	return func(ctx context.Context, _ string) (net.Conn, error) {
		dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: source}}
		conn, err := dialer.DialContext(ctx, "tcp", g.server.address)
		if err != nil {
			return nil, err
		}
		// Sockets in TIME_WAIT would use up the source ports.
		_ = conn.(*net.TCPConn).SetLinger(0)
		if p == fast {
			return conn, nil
		}
		return &pacedConn{Conn: conn, workload: g.workload, pace: p, expectedBytes: max(expectedBytes, 64*kib)}, nil
	}
}

type pacedConn struct {
	net.Conn
	workload      *workload
	pace          pace
	expectedBytes int
}

// Read waits after it has read, because a read may already be blocked when the load begins.
func (c *pacedConn) Read(buffer []byte) (int, error) {
	n, err := c.Conn.Read(buffer[:min(len(buffer), 32*kib)])
	if !isClosed(c.workload.began[load]) {
		return n, err
	}
	switch c.pace {
	case slow:
		time.Sleep(slowReading * time.Duration(n) / time.Duration(c.expectedBytes))
	case paused:
		<-c.workload.began[drain]
	case never:
		<-c.workload.ctx.Done()
	}
	return n, err
}
