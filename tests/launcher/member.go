// Package launcher starts and stops the servers of the test programs that are written in Go.
//
// A program describes a [Cluster], usually with [NewCluster], and starts a [Command] with the flags of each [Member].
// The [Process] tells it when the server is ready, and whether it has exited in a way that the program did not ask for.
// [Leader] and [AgreedLeader] find the leader, and [Poll] waits for any other condition.
//
// The package uses only the standard library, so a module that imports it keeps its pinned versions.
package launcher

import (
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"sync/atomic"
)

// A Member is the name, the data directory and the URLs of one etcd server. An empty Name or DataDir leaves etcd's default.
type Member struct {
	Name, DataDir      string
	ClientURL, PeerURL string
}

// NewMember describes a member with plain HTTP on two free ports of [OwnIP].
func NewMember(name, dataDir string) (Member, error) {
	client, clientErr := FreeAddress(OwnIP())
	peer, peerErr := FreeAddress(OwnIP())
	return Member{Name: name, DataDir: dataDir, ClientURL: "http://" + client, PeerURL: "http://" + peer}, errors.Join(clientErr, peerErr)
}

// ClientAddress returns ClientURL without its scheme.
func (m Member) ClientAddress() string {
	_, address, _ := strings.Cut(m.ClientURL, "://")
	return address
}

// Flags returns the flags of a server that listens on the URLs that it advertises.
func (m Member) Flags(initialCluster string) []string {
	return append(m.RestoreFlags(initialCluster),
		"--listen-peer-urls="+m.PeerURL, "--listen-client-urls="+m.ClientURL, "--advertise-client-urls="+m.ClientURL)
}

// RestoreFlags returns the flags that `etcdutl snapshot restore` shares with the server.
func (m Member) RestoreFlags(initialCluster string) (flags []string) {
	if m.Name != "" {
		flags = append(flags, "--name="+m.Name)
	}
	if m.DataDir != "" {
		flags = append(flags, "--data-dir="+m.DataDir)
	}
	return append(flags, "--initial-advertise-peer-urls="+m.PeerURL, "--initial-cluster="+initialCluster)
}

// OwnIP returns a loopback address that is derived from the process ID, so that no other test program listens on it.
func OwnIP() string {
	pid := os.Getpid()
	return fmt.Sprintf("127.%d.%d.%d", 100+pid>>16, pid>>8&255, pid&255)
}

// These ports are below Linux's ephemeral range, so the kernel assigns none of them to another socket.
const firstPort, portCount = 20000, 12000

var portsTried atomic.Int64

// FreeAddress returns ip with a port that is unused, and that stays free while its server restarts. Ports are taken in turn,
// from a position that depends on the process ID. Only [OwnIP] rules out a race with another program.
func FreeAddress(ip string) (string, error) {
	var err error
	for range portCount {
		address := fmt.Sprintf("%s:%d", ip, firstPort+(int64(os.Getpid())*61+portsTried.Add(1))%portCount)
		var listener net.Listener
		if listener, err = net.Listen("tcp", address); err == nil {
			return address, listener.Close()
		}
	}
	return "", fmt.Errorf("no free port: %w", err)
}
