// Command v2differ sends the same random v2 requests to two fresh single-member clusters and compares the responses.
// Both members must have the same name and advertised URLs, and so the same IDs.
package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"maps"
	"math/rand"
	"slices"
	"strconv"
	"strings"
	"time"
)

type run struct {
	*rand.Rand
	endpoints [2]string
	sent      int
	index     int    // The last X-Etcd-Index.
	lastPut   string // The path of the last successful write of a key.
	memberID  string
	peerURL   string
	watches   []exchange
	baseline  [2]map[string]int
	outcomes  map[string]int
	failures  int
}

func main() {
	ours := flag.String("ours", "", "oxetcd's host:port")
	theirs := flag.String("theirs", "", "Go etcd 3.5's host:port")
	seed := flag.Int64("seed", 1, "seed of the requests")
	requests := flag.Int("requests", 5000, "minimum number of requests")
	flag.Parse()
	log.SetPrefix(fmt.Sprintf("seed %d: ", *seed))
	r := &run{Rand: rand.New(rand.NewSource(*seed)), endpoints: [2]string{*ours, *theirs}, outcomes: map[string]int{}}
	r.start()
	for r.sent < *requests {
		r.round()
	}
	for _, outcome := range slices.Sorted(maps.Keys(r.outcomes)) {
		fmt.Printf("%7d %s\n", r.outcomes[outcome], outcome)
	}
	if r.failures > 0 {
		log.Fatalf("%d differences", r.failures)
	}
	fmt.Printf("%d requests, no differences\n", r.sent)
}

func (r *run) start() {
	for _, endpoint := range r.endpoints {
		// Setting the cluster version advances the v2 index.
		if !eventually(func() bool { return !strings.Contains(send(endpoint, get("/version")).whole(), "not_decided") }) {
			log.Fatalf("%s has no cluster version", endpoint)
		}
	}
	var leader struct {
		ID       string
		PeerURLs []string
	}
	must(json.Unmarshal([]byte(r.do(get("/v2/members/leader")).theirs.whole()), &leader))
	r.memberID, r.peerURL = leader.ID, leader.PeerURLs[0]
	// Bring the history close to overflowing.
	for range 600 {
		r.do(put("/v2/keys/filler", ""))
	}
}

// round sends about 4,400 requests.
func (r *run) round() {
	for range 100 {
		r.do(r.memberRequest())
	}
	r.baseline = r.stats()
	for step := range 4000 {
		r.do(r.keyRequest())
		if step == 2000 {
			r.expiry()
		}
	}
	r.auth()
	r.compareStats()
	r.closeWatches(0)
	r.compareStats()
	r.do(get("/v2/keys/?recursive=true&sorted=true"))
}

// expiry is the only user of short TTLs. It waits for them, so that both servers expire keys between the same requests.
func (r *run) expiry() {
	r.do(request{method: "DELETE", target: "/v2/keys/a?recursive=true"})
	r.do(request{method: "DELETE", target: "/v2/keys/last?recursive=true"})
	r.do(get("/v2/keys/a?wait=true&recursive=true&stream=true"))
	for range 8 {
		r.do(put("/v2/keys/a"+r.key()+"?ttl=3&dir="+r.pick("true", "false"), ""))
	}
	r.do(put("/v2/keys/last?ttl=3", ""))
	last := r.do(get("/v2/keys/last?wait=true"))
	last.ours.whole()
	last.theirs.whole()
}

// auth sends few passwords, because Go runs bcrypt for each.
func (r *run) auth() {
	r.do(request{method: "DELETE", target: "/v2/auth/users/root"})
	r.do(put("/v2/auth/enable", ""))
	for range 200 {
		r.do(r.authRequest())
	}
	r.do(put("/v2/auth/users/root", `{"user":"root","password":"pw"}`))
	r.do(put("/v2/auth/users/ann", `{"user":"ann","password":"pw"}`))
	r.do(put("/v2/auth/users/ann", `{"user":"ann","grant":["app"]}`))
	r.do(put("/v2/auth/enable", ""))
	for range 120 {
		next := r.keyRequest()
		if r.Intn(4) == 0 {
			next = r.authRequest()
		}
		if r.Intn(3) == 0 {
			next.login = r.pick("root:pw", "ann:pw", "ann:pw", "ann:pw", "bob:pw", "root:wrong", "nobody:pw", "root")
		}
		r.do(next)
	}
	r.do(request{method: "DELETE", target: "/v2/members/1"})
	for _, login := range []string{"", "root:pw", ""} {
		r.do(request{method: "DELETE", target: "/v2/auth/enable", login: login})
	}
}

func (r *run) do(q request) exchange {
	r.sent++
	e := exchange{r.sent, q, send(r.endpoints[0], q), send(r.endpoints[1], q)}
	if index, _ := strconv.Atoi(e.theirs.Header.Get("X-Etcd-Index")); index > 0 {
		r.index = index
		if q.method == "PUT" && e.theirs.StatusCode < 300 {
			r.lastPut, _, _ = strings.Cut(q.target, "?")
		}
	}
	if q.method == "GET" && strings.Contains(q.target, "wait=") && e.theirs.StatusCode == 200 {
		r.watches = append(r.watches, e)
		r.closeWatches(30)
	} else {
		e.ours.whole()
		e.theirs.whole()
		r.record(e, "", e.equal())
	}
	return e
}

// closeWatches compares what the oldest watches have received, and disconnects them.
func (r *run) closeWatches(keep int) {
	for ; len(r.watches) > keep; r.watches = r.watches[1:] {
		e := r.watches[0]
		r.record(e, "watch ", eventually(e.equal))
		e.ours.cancel()
		e.theirs.cancel()
	}
}

func (r *run) record(e exchange, kind string, equal bool) {
	r.outcomes[kind+e.theirs.outcome()]++
	if !equal {
		r.fail("request %d: %+q\n  ours:   %s\n  theirs: %s", e.number, e.request, e.ours, e.theirs)
	}
}

func (r *run) fail(format string, arguments ...any) {
	log.Printf(format, arguments...)
	if r.failures++; r.failures == 15 {
		log.Fatal("too many differences")
	}
}

func (r *run) stats() (stats [2]map[string]int) {
	for side, endpoint := range r.endpoints {
		must(json.Unmarshal([]byte(send(endpoint, get("/v2/stats/store")).whole()), &stats[side]))
	}
	return stats
}

// compareStats compares increases, since Go also counts its own reads of the membership.
func (r *run) compareStats() {
	var stats [2]map[string]int
	equal := func() bool {
		stats = r.stats()
		for side, baseline := range r.baseline {
			delete(baseline, "watchers")
			for name, count := range baseline {
				stats[side][name] -= count
			}
		}
		return maps.Equal(stats[0], stats[1]) && stats[0]["watchers"] <= len(r.watches)
	}
	if !eventually(equal) {
		r.fail("store stats:\n  ours:   %v\n  theirs: %v", stats[0], stats[1])
	}
}

func eventually(condition func() bool) bool {
	for start := time.Now(); !condition(); time.Sleep(5 * time.Millisecond) {
		if time.Since(start) > timeout {
			return false
		}
	}
	return true
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
