package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"oxetcd.interop/v3.7/internal/cgroup"
)

// A program is one of the two servers.
type program struct {
	name, path string
	// The first failure decides Go's outcome. oxetcd must also survive the rest of the mix.
	stopsAtFailure bool
}

// runMix runs a mix against a new server, in a new cgroup and on a copy of `data`. An error is the harness's, not the server's.
func runMix(ctx context.Context, m mix, p program, data string) (result outcome, err error) {
	began := time.Now()
	scratch, err := scratchDirectory()
	if err != nil {
		return result, err
	}
	defer os.RemoveAll(scratch)
	copied := filepath.Join(scratch, "data")
	if output, err := exec.Command("cp", "-a", "--sparse=always", data, copied).CombinedOutput(); err != nil {
		return result, fmt.Errorf("copying the data set: %w: %s", err, output)
	}
	limit, err := cgroup.New("mixes", m.limit)
	if err != nil {
		return result, err
	}
	defer func() { err = errors.Join(err, limit.Remove()) }()
	s, err := startServer(limit.Command(p.path), copied, filepath.Join(*directory, fmt.Sprintf("%d-%s.log", m.seed, p.name)))
	if err != nil {
		return result, err
	}

	w := newWorkload(ctx, m, s, p.stopsAtFailure)
	var failure error
	startErr := s.awaitReady(ctx)
	if startErr == nil {
		failure = w.run()
	}
	survived := s.StopContext(context.Background(), syscall.SIGKILL) == nil
	w.close()

	result = outcome{status: served, peak: int(s.peak.Load()), duration: time.Since(began)}
	switch {
	case ctx.Err() != nil:
		return result, context.Cause(ctx)
	case limit.HadOOMKill():
		result.status, result.reason = killed, either(startErr == nil, "out of memory", "out of memory at the start")
	case startErr != nil:
		return result, startErr
	case !survived:
		result.status, result.reason = killed, s.State().String()
	case failure != nil:
		result.status, result.reason = failed, failure.Error()
	default:
		err = os.Remove(s.log)
	}
	return result, err
}
