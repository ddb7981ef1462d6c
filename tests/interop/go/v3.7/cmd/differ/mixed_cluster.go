package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"oxetcd.test/launcher"
)

const (
	// oxetcd is the position of our member in a mixed cluster; the others run Go etcd.
	oxetcd       = 0
	mixedMembers = 3

	rootUser = "root"
	password = "secret"
	// notUTF8 in a name is replaced with invalid bytes of the same length once the request is encoded.
	notUTF8 = "<not UTF-8>"
)

// mixedCluster is one oxetcd member and two of Go etcd.
type mixedCluster struct {
	comparison
	members [mixedMembers]*member
	// minor and patch are those of the Go release: 5 and 16 for 3.5.16.
	minor, patch int
	tokens       map[string]string
}

// start starts or restarts one member. All share a working directory, where their Unix sockets are.
func (c *mixedCluster) start(index int) (err error) {
	program := c.theirs
	if index == oxetcd {
		program = c.ours
	}
	socket := func(index int) string { return fmt.Sprintf("client:%d", index+1) }
	var peers launcher.Cluster
	for n := range mixedMembers {
		peers = append(peers, launcher.Member{Name: fmt.Sprint("m", n), ClientURL: "unix://" + socket(n), PeerURL: fmt.Sprint("unix://peer:", n+1)})
	}
	c.members[index], err = launch(program, c.directory, peers[index].Name+".log", socket(index), append(
		peers.Flags(index), "--bcrypt-cost=4", "--max-txn-ops=1000", "--unsafe-no-fsync", "--log-level=error"))
	return err
}

// kill fails if a member has exited by itself.
func (c *mixedCluster) kill() (err error) {
	for _, member := range c.members {
		if member != nil {
			err = errors.Join(err, member.kill())
		}
	}
	return err
}

// settle waits until the cluster version is that of the Go release.
func (c *mixedCluster) settle() error {
	return retry(startTimeout, func() error {
		var status pb.StatusResponse
		if err := c.get(1, call{maintenanceStatus, &pb.StatusRequest{}}, &status); err != nil {
			return err
		}
		if _, err := fmt.Sscanf(status.Version, "3.%d.%d", &c.minor, &c.patch); err != nil {
			return err
		}
		state, err := c.stateOf(oxetcd)
		if version := state[record{"cluster", "clusterVersion"}]; err == nil && version != fmt.Sprintf("3.%d.0", c.minor) {
			return fmt.Errorf("the cluster version is %q", version)
		}
		return err
	})
}

// ask sends a request to one member as user, who logs in if necessary. If that fails the request has no token.
func (c *mixedCluster) ask(index int, user string, request call) *answer {
	if token := c.tokens[user]; token != "" {
		if response := c.send(index, token, request); response.code != codes.Unauthenticated {
			return response
		}
	}
	var login pb.AuthenticateResponse
	if user != "" {
		response := c.send(1, "", authCall("Authenticate", &pb.AuthenticateRequest{Name: user, Password: password}))
		_ = proto.Unmarshal(bytes.Join(response.messages, nil), &login)
	}
	c.tokens[user] = login.Token
	return c.send(index, login.Token, request)
}

func (c *mixedCluster) send(index int, token string, request call) *answer {
	encoded, err := proto.Marshal(request.request)
	if err != nil {
		panic(err) // a script made what cannot be encoded
	}
	encoded = bytes.ReplaceAll(encoded, []byte(notUTF8), bytes.Repeat([]byte{0xff}, len(notUTF8)))
	ctx := context.Background()
	if token != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, "token", token)
	}
	return c.members[index].askWith(ctx, request.method, encoded)
}

// mustAsk sends a request as root; anything but success is an error.
func (c *mixedCluster) mustAsk(index int, request call) ([][]byte, error) {
	response := c.ask(index, rootUser, request)
	if response.code != codes.OK {
		return nil, fmt.Errorf("m%d: %s: %s; its log ends with\n%s", index, request, response.text, launcher.Tail(c.members[index].logPath))
	}
	return response.messages, nil
}

func (c *mixedCluster) get(index int, request call, response proto.Message) error {
	messages, err := c.mustAsk(index, request)
	if err != nil {
		return err
	}
	return proto.Unmarshal(messages[0], response)
}

// retry calls try until it succeeds or the timeout has passed.
func retry(timeout time.Duration, try func() error) error {
	deadline := time.Now().Add(timeout)
	for pause := 5 * time.Millisecond; ; pause = min(2*pause, 200*time.Millisecond) {
		if err := try(); err == nil || time.Now().After(deadline) {
			return err
		}
		time.Sleep(pause)
	}
}
