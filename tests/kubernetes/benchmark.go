// The kubernetes scenario of `cargo xtask compare`.

package main

import (
	"encoding/json"
	"fmt"
	"os"
	"sync"
	"time"
)

// benchmark starts three members of --benchmark with kubeadm's flags, and a kube-apiserver, and prints the members'
// PIDs. For each number on standard input it then creates that many ConfigMaps and prints the seconds taken.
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
	check(output.Encode(pids))
	for first, count := 0, 0; input.Decode(&count) == nil; first += count {
		began := time.Now()
		configMaps.createAll(first, first+count)
		check(output.Encode(time.Since(began).Seconds()))
	}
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
