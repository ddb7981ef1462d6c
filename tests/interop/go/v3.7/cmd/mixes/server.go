package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"oxetcd.test/launcher"
)

const samplingInterval = 10 * time.Millisecond

// A server is the process of a one-member cluster.
type server struct {
	*launcher.Process
	address, log string
	// The most anonymous memory sampled, in bytes.
	peak atomic.Int64
}

// startServer adds only the data directory and the URLs to `command`.
func startServer(command []string, data, logPath string) (*server, error) {
	m, err := launcher.NewMember("", data)
	// Emptying the log drops that of an earlier run.
	if err := errors.Join(err, os.WriteFile(logPath, nil, 0o644)); err != nil {
		return nil, err
	}
	process, err := launcher.Command{Args: append(command, launcher.Cluster{m}.Flags(0)...), LogPath: logPath}.Start()
	if err != nil {
		return nil, err
	}
	s := &server{Process: process, address: m.ClientAddress(), log: logPath}
	go s.sampleMemory()
	return s, nil
}

func (s *server) sampleMemory() {
	path := fmt.Sprintf("/proc/%d/status", s.Pid())
	for ; !isClosed(s.Exited()); time.Sleep(samplingInterval) {
		text, _ := os.ReadFile(path)
		_, rest, _ := strings.Cut(string(text), "RssAnon:")
		var kibibytes int64
		if _, err := fmt.Sscan(rest, &kibibytes); err == nil {
			s.peak.Store(max(s.peak.Load(), kibibytes*kib))
		}
	}
}

func (s *server) awaitReady(ctx context.Context) error {
	client := http.Client{Timeout: timeout, Transport: &http.Transport{DisableKeepAlives: true}}
	return s.Await(ctx, 2*timeout, func() error {
		response, err := client.Get("http://" + s.address + "/readyz")
		if err != nil {
			return err
		}
		response.Body.Close()
		return either(response.StatusCode == http.StatusOK, nil, errors.New(response.Status))
	})
}

func isClosed(channel <-chan struct{}) bool {
	select {
	case <-channel:
		return true
	default:
		return false
	}
}
