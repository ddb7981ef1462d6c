package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"oxetcd.test/launcher"
)

const (
	// startTimeout bounds the time until a member serves and has settled on its versions.
	startTimeout = 30 * time.Second
	// settledVersion is the storage version that a new member ends at.
	settledVersion = "3.7.0"
	// largestMessage is more than any answer of a script.
	largestMessage = 256 << 20
	// clientSocket is where a member listens, in its own directory, so that both have the same command line.
	clientSocket = "client.sock"
)

// flags make two members alike: with the same addresses they have the same ids, so that their answers can be
// compared as bytes. Nobody connects to what they advertise.
var flags = []string{
	"--name=m1",
	"--data-dir=data",
	"--listen-client-urls=unix://" + clientSocket,
	"--listen-peer-urls=unix://peer.sock",
	"--advertise-client-urls=http://127.0.0.1:2379",
	"--initial-advertise-peer-urls=http://127.0.0.1:2380",
	"--initial-cluster=m1=http://127.0.0.1:2380",
	"--unsafe-no-fsync",
	"--log-level=warn",
}

// member is a running server and a connection to it.
type member struct {
	logPath    string
	process    *launcher.Process
	connection *grpc.ClientConn
}

// startMember starts program in directory, which it makes if need be, with more flags than those all members have. It
// does not wait for it.
func startMember(program, directory string, more []string) (*member, error) {
	return launch(program, directory, "log", clientSocket, slices.Concat(flags, more))
}

// launch starts program in directory and connects to socket; that and logName are relative to directory.
func launch(program, directory, logName, socket string, arguments []string) (*member, error) {
	if err := os.MkdirAll(directory, 0o700); err != nil {
		return nil, err
	}
	logPath := filepath.Join(directory, logName)
	process, err := launcher.Command{Args: append([]string{program}, arguments...), Dir: directory, LogPath: logPath}.Start()
	if err != nil {
		return nil, err
	}
	connection, err := grpc.NewClient("unix:"+filepath.Join(directory, socket),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(
			grpc.MaxCallSendMsgSize(largestMessage), grpc.MaxCallRecvMsgSize(largestMessage)))
	if err != nil {
		return nil, err
	}
	return &member{logPath, process, connection}, nil
}

// settle waits until the member serves and has raised its versions, which it does by itself soon after.
func (m *member) settle() error {
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	client := pb.NewMaintenanceClient(m.connection)
	return m.process.Await(ctx, startTimeout, func() error {
		status, err := client.Status(ctx, &pb.StatusRequest{})
		if err == nil && status.StorageVersion != settledVersion {
			return fmt.Errorf("the storage version is %q", status.StorageVersion)
		}
		return err
	})
}

// kill fails if the server has exited by itself.
func (m *member) kill() error {
	m.connection.Close()
	return m.process.Stop(syscall.SIGKILL)
}
