// The scenarios kubernetes and consistent-reads of `cargo xtask compare`.

package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"
)

// benchmark starts three members of --benchmark with kubeadm's flags, and a kube-apiserver, and prints the PIDs of
// the members and of that. For each task on standard input it then prints one number.
// Certificates that an earlier run left in the directory are reused.
func benchmark() {
	members := newCluster()
	var pids []int
	for _, m := range members {
		check(os.RemoveAll(m.path("data")))
		m.process = spawn(m.name, *benchmarked, m.pods[upstream].flags)
		defer m.process.kill()
		pids = append(pids, m.process.Pid())
	}
	for _, m := range members {
		m.awaitProbes(m.pods[upstream])
	}
	api := startAPIServer(members)
	defer api.process.kill()
	configMaps := &resource{api: api, name: "configmaps", counts: map[counter]int{}}
	input, output := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	check(output.Encode(append(pids, api.process.Pid())))
	created := 0
	for {
		var task struct {
			Kind   string
			Amount int
		}
		if input.Decode(&task) != nil {
			return
		}
		if task.Kind == "create" {
			// Amount is a number of ConfigMaps, and the result the seconds taken.
			began := time.Now()
			configMaps.createAll(created, created+task.Amount)
			created += task.Amount
			check(output.Encode(time.Since(began).Seconds()))
		} else {
			check(output.Encode(readBesideWrites(api, members[0], task.Kind, time.Duration(task.Amount)*time.Millisecond)))
		}
	}
}

// readBesideWrites repeats a consistent read of the given kind, while a key that Kubernetes does not watch gets 200 puts a
// second. It returns the reads per second.
func readBesideWrites(api *apiServer, m *member, kind string, length time.Duration) float64 {
	ctx, cancel := context.WithTimeout(context.Background(), length)
	defer cancel()
	var writers sync.WaitGroup
	defer writers.Wait()
	client, ticks := m.httpClient(), time.Tick(5*time.Millisecond)
	defer client.CloseIdleConnections()
	for range 8 {
		writers.Go(func() {
			for {
				select {
				case <-ctx.Done():
					return
				case <-ticks:
					response := must(client.Post(m.clientURL+"/v3/kv/put", "application/json", strings.NewReader(`{"key":"b3RoZXI="}`)))
					check(statusOf(response))
					must(io.Copy(io.Discard, response.Body))
					check(response.Body.Close())
				}
			}
		})
	}
	path, isRead := map[string]string{"list": namespace + "/podtemplates", "get": namespace}[kind]
	reads := 0
	for ; isRead && ctx.Err() == nil; reads++ {
		check(api.do(http.MethodGet, path, nil, new(json.RawMessage)))
	}
	<-ctx.Done()
	return float64(reads) / length.Seconds()
}

// httpClient has the API server's certificate for etcd.
func (m *member) httpClient() *http.Client {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile(m.pki("etcd/ca.crt"))))
	certificate := must(tls.LoadX509KeyPair(m.pki("apiserver-etcd-client.crt"), m.pki("apiserver-etcd-client.key")))
	config := &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{certificate}}
	return &http.Client{Transport: &http.Transport{TLSClientConfig: config, MaxIdleConnsPerHost: 8}}
}

func (r *resource) createAll(first, end int) {
	const clients = 10
	var running sync.WaitGroup
	for client := range clients {
		running.Go(func() {
			for number := first + client; number < end; number += clients {
				must(r.write(added, fmt.Sprint("object-", number), state{}))
			}
		})
	}
	running.Wait()
}
