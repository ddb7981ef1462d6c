package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"

	"oxetcd.interop/v3.7/internal/cgroup"
)

// A member is a volume, a memory limit, and the process that currently runs on them.
type member struct {
	name, host, logPath string
	program             program
	flags               []string
	volume              *volume
	// Nil without a memory limit.
	cgroup *cgroup.Group
	// Called when the process exits by itself.
	onExit func(error)

	connection  *grpc.ClientConn
	kv          pb.KVClient
	leases      pb.LeaseClient
	maintenance pb.MaintenanceClient

	// Nil while the member is stopped.
	process *process
	peaks   peaks
}

type process struct {
	*exec.Cmd
	isStopping atomic.Bool
	// Closed once the process has exited and is no longer sampled.
	exited chan struct{}
}

// A memberError names the member whose server log explains it.
type memberError struct {
	member string
	error
}

func (e memberError) Unwrap() error {
	return e.error
}

func (m *member) blame(action string, err error) error {
	if err == nil {
		return nil
	}
	return memberError{m.name, fmt.Errorf("%s: %s: %w", m.name, action, err)}
}

// provision creates the volume, the cgroup and the client. The client does not retry.
func (m *member) provision(directory string, given limits) (err error) {
	if m.volume, err = newVolume(filepath.Join(directory, m.name), given.volume); err != nil {
		return err
	}
	if given.memory > 0 {
		group, err := cgroup.New("footprint-"+m.host, given.memory)
		if err != nil {
			return err
		}
		m.cgroup = &group
	}
	redial := backoff.Config{BaseDelay: pollInterval, Multiplier: 1, MaxDelay: pollInterval}
	m.connection, err = grpc.NewClient("passthrough:///"+m.host+":2379", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithNoProxy(), grpc.WithDisableRetry(), grpc.WithConnectParams(grpc.ConnectParams{Backoff: redial, MinConnectTimeout: time.Minute}))
	m.kv, m.leases, m.maintenance = pb.NewKVClient(m.connection), pb.NewLeaseClient(m.connection), pb.NewMaintenanceClient(m.connection)
	return err
}

func (m *member) peerURL() string {
	return "http://" + m.host + ":2380"
}

func (m *member) command() *exec.Cmd {
	words := []string{m.program.path}
	if m.cgroup != nil {
		words = m.cgroup.Command(m.program.path)
	}
	client := "http://" + m.host + ":2379"
	words = append(words, "--name="+m.name, "--data-dir="+filepath.Join(m.volume.path, "data"), "--listen-client-urls="+client,
		"--advertise-client-urls="+client, "--listen-peer-urls="+m.peerURL(), "--initial-advertise-peer-urls="+m.peerURL())
	command := exec.Command(words[0], append(words[1:], m.flags...)...)
	// No ETCD_* or GOGC may change the defaults.
	command.Env = []string{"PATH=" + os.Getenv("PATH")}
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
	return command
}

func (m *member) start() error {
	log, err := os.OpenFile(m.logPath, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	p := &process{Cmd: m.command(), exited: make(chan struct{})}
	p.Stdout, p.Stderr = log, log
	if err := p.Start(); err != nil {
		return err
	}
	m.process = p
	go m.supervise(p)
	return nil
}

func (m *member) supervise(p *process) {
	defer close(p.exited)
	stopSampling := m.peaks.watch(p.Process.Pid, m.volume)
	_ = p.Wait()
	stopSampling()
	if m.cgroup != nil && m.cgroup.HadOOMKill() {
		m.onExit(m.blame("killed", errors.New("out of memory")))
	} else if !p.isStopping.Load() || p.ProcessState.ExitCode() > 0 {
		m.onExit(m.blame("exited", errors.New(p.ProcessState.String())))
	}
}

func (m *member) stop(ctx context.Context, signal syscall.Signal) error {
	m.process.isStopping.Store(true)
	_ = m.process.Process.Signal(signal)
	select {
	case <-m.process.exited:
		m.process = nil
		return nil
	case <-ctx.Done():
		return m.blame("stop", context.Cause(ctx))
	}
}

// status also records the database size.
func (m *member) status(ctx context.Context) (*pb.StatusResponse, error) {
	status, err := m.maintenance.Status(ctx, &pb.StatusRequest{})
	m.peaks.record(usage{file: int(status.GetDbSize())})
	return status, m.blame("status", err)
}

// release undoes as much of provision and start as has happened.
func (m *member) release() (err error) {
	if m.process != nil {
		err = m.stop(context.Background(), syscall.SIGKILL)
	}
	if m.connection != nil {
		err = errors.Join(err, m.connection.Close())
	}
	if m.volume != nil {
		err = errors.Join(err, m.volume.remove())
	}
	if m.cgroup != nil {
		err = errors.Join(err, m.cgroup.Remove())
	}
	return err
}
