package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"

	"oxetcd.interop/v3.7/internal/cgroup"
	"oxetcd.test/launcher"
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
	process *launcher.Process
	// Done once the exit of the process is checked and it is no longer sampled.
	supervisor sync.WaitGroup
	peaks      peaks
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

func (m *member) start() error {
	words := []string{m.program.path}
	if m.cgroup != nil {
		words = m.cgroup.Command(m.program.path)
	}
	process, err := launcher.Command{Args: append(words, m.flags...), LogPath: m.logPath}.Start()
	if err == nil {
		m.process = process
		m.supervisor.Go(func() { m.supervise(process) })
	}
	return err
}

func (m *member) supervise(p *launcher.Process) {
	stopSampling := m.peaks.watch(p.Pid(), m.volume)
	err := p.Wait()
	stopSampling()
	if m.cgroup != nil && m.cgroup.HadOOMKill() {
		m.onExit(m.blame("killed", errors.New("out of memory")))
	} else if err != nil {
		m.onExit(m.blame("exited", errors.New(p.State().String())))
	}
}

// stop fails only if ctx ends first. A wrong exit goes to onExit.
func (m *member) stop(ctx context.Context, signal syscall.Signal) error {
	_ = m.process.StopContext(ctx, signal)
	m.supervisor.Wait()
	m.process = nil
	return m.blame("stop", context.Cause(ctx))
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
