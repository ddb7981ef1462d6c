// The etcd members.

package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"time"

	"oxetcd.test/launcher"
)

type program string

const (
	upstream program = "Go etcd"
	oxetcd   program = "oxetcd"
)

type member struct {
	name, ip                       string
	clientURL, peerURL, metricsURL string
	pods                           map[program]pod
	program                        program
	process                        *process
}

func newMember(name, ip string) *member {
	url := func(scheme string) string { return scheme + "://" + must(launcher.FreeAddress(ip)) }
	return &member{name: name, ip: ip, clientURL: url("https"), peerURL: url("https"), metricsURL: url("http")}
}

type cluster []*member

func newCluster() (c cluster) {
	for i := 1; i <= 3; i++ {
		c = append(c, newMember(fmt.Sprint("node", i), fmt.Sprint("127.0.2.", i)))
	}
	for _, m := range c {
		c.provision(m)
	}
	return c
}

func startCluster() cluster {
	c := newCluster()
	for _, m := range c {
		m.patchPod()
	}
	for _, m := range c {
		m.start(upstream)
	}
	c.awaitReady()
	return c
}

func (m *member) path(file string) string { return filepath.Join(*directory, m.name, file) }
func (m *member) pki(file string) string  { return m.path("pki/" + file) }

func (m *member) start(p program) {
	binary := *goEtcd
	if p == oxetcd {
		binary = filepath.Join(*oxetcdBin, "etcd")
	}
	m.program, m.process = p, spawn(m.name, binary, m.pods[p].flags, m.pods[p].variables...)
}

// awaitReady waits for every probe of every pod, and checks which program responds.
func (c cluster) awaitReady() {
	for _, m := range c {
		m.awaitProbes(m.pods[m.program])
		if bytes.Contains(must(m.probe("/metrics")), []byte("# TYPE oxetcd_")) != (m.program == oxetcd) {
			check(fmt.Errorf("the metrics of %s are not those of %s", m.name, m.program))
		}
		await("the cluster version of "+m.name, func() error {
			want := fmt.Appendf(nil, `etcd_cluster_version{cluster_version="%s"} 1`, *release)
			if !bytes.Contains(must(m.probe("/metrics")), want) {
				return fmt.Errorf("no metric %s", want)
			}
			return nil
		})
	}
}

func (m *member) awaitProbes(p pod) {
	for _, path := range p.probePaths {
		await(m.name+path, func() error {
			_, err := m.probe(path)
			return err
		})
	}
}

func (m *member) probe(path string) ([]byte, error) {
	client := http.Client{Timeout: 15 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Get(m.metricsURL + path)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if err := statusOf(response); err != nil {
		return nil, err
	}
	return io.ReadAll(response.Body)
}

func (m *member) clientFlags() []string {
	return []string{
		"--endpoints=" + m.clientURL,
		"--cacert=" + m.pki("etcd/ca.crt"),
		"--cert=" + m.pki("etcd/healthcheck-client.crt"),
		"--key=" + m.pki("etcd/healthcheck-client.key"),
	}
}

func (m *member) preflight() {
	arguments := slices.Concat([]string{"preflight"}, m.clientFlags(), []string{"--"}, m.pods[oxetcd].flags)
	writeFile(m.path("preflight.txt"), must(runWith(m.pods[oxetcd].variables, filepath.Join(*oxetcdBin, "etcdutl"), arguments...)))
}

// endpoint runs a subcommand of `etcdctl endpoint`.
func (m *member) endpoint(result any, arguments ...string) error {
	arguments = slices.Concat([]string{"endpoint"}, arguments, m.clientFlags(), []string{"--write-out=json"})
	output, err := run(filepath.Join(*oxetcdBin, "etcdctl"), arguments...)
	if err != nil {
		return err
	}
	return json.Unmarshal(output, &[]any{result})
}

type memberStatus struct {
	Header struct {
		MemberID uint64 `json:"member_id"`
		Revision int64
	}
	Leader uint64
}

func (m *member) status() memberStatus {
	var result struct{ Status memberStatus }
	check(m.endpoint(&result, "status"))
	return result.Status
}

func (c cluster) leaderLast() cluster {
	var followers, leaders cluster
	for _, m := range c {
		if status := m.status(); status.Leader == status.Header.MemberID {
			leaders = append(leaders, m)
		} else {
			followers = append(followers, m)
		}
	}
	return append(followers, leaders...)
}

type hashKV struct {
	Hash            uint32
	CompactRevision int64 `json:"compact_revision"`
}

// compareHashes returns the hash that all members have at one revision. Lag and a concurrent compaction are
// retried; a mismatch is not.
func (c cluster) compareHashes() (first hashKV) {
	await("comparable hashes", func() error {
		revision := c[0].status().Header.Revision
		for _, m := range c {
			var result struct{ HashKV hashKV }
			err := m.endpoint(&result, "hashkv", fmt.Sprint("--rev=", revision))
			switch hash := result.HashKV; {
			case err != nil:
				return err
			case hash.Hash == 0:
				return fmt.Errorf("%s reports no hash", m.name)
			case m == c[0]:
				first = hash
			case hash.CompactRevision != first.CompactRevision:
				return fmt.Errorf("%s is compacted to %d, want %d", m.name, hash.CompactRevision, first.CompactRevision)
			case hash != first:
				check(fmt.Errorf("at revision %d %s has %+v and %s has %+v", revision, c[0].name, first, m.name, hash))
			}
		}
		return nil
	})
	return first
}
