package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

const (
	// startTimeout bounds the time until a member serves and has settled on its versions.
	startTimeout = 30 * time.Second
	// settledVersion is the storage version that a new member ends at.
	settledVersion = "3.7.0"
	// largestMessage is more than any answer of a script.
	largestMessage = 256 << 20
	// clientSocket is where a member listens, in its own directory, so that both have the same command line.
	clientSocket  = "client.sock"
	logLinesShown = 5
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
	command    *exec.Cmd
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
	log, err := os.OpenFile(filepath.Join(directory, logName), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	command := exec.Command(program, arguments...)
	command.Dir, command.Stdout, command.Stderr = directory, log, log
	// The kernel ends the server with the thread that started it, which is the one that main is locked to.
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := command.Start(); err != nil {
		return nil, err
	}
	connection, err := grpc.NewClient("unix:"+filepath.Join(directory, socket),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(
			grpc.MaxCallSendMsgSize(largestMessage), grpc.MaxCallRecvMsgSize(largestMessage)))
	if err != nil {
		return nil, err
	}
	return &member{log.Name(), command, connection}, nil
}

// settle waits until the member serves and has raised its versions, which it does by itself soon after.
func (m *member) settle() error {
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	client := pb.NewMaintenanceClient(m.connection)
	for {
		status, err := client.Status(ctx, &pb.StatusRequest{})
		if err == nil && status.StorageVersion == settledVersion {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%s does not serve: %w; its log ends with\n%s", m.command.Path, err, m.lastLines())
		case <-time.After(5 * time.Millisecond):
		}
	}
}

func (m *member) kill() {
	m.connection.Close()
	_ = m.command.Process.Kill()
	_ = m.command.Wait()
}

func (m *member) lastLines() string {
	log, err := os.ReadFile(m.logPath)
	if err != nil {
		return err.Error()
	}
	start := len(log)
	for range logLinesShown {
		for start > 0 && log[start-1] == '\n' {
			start--
		}
		for start > 0 && log[start-1] != '\n' {
			start--
		}
	}
	return string(log[start:])
}
