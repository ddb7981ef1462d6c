// Sends a request and compares two responses.

package main

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

const timeout = 15 * time.Second

// How far the two servers' clocks may be apart for one request.
const skewSeconds = 3

var transport = &http.Transport{ResponseHeaderTimeout: timeout, MaxIdleConnsPerHost: 32}

type request struct{ method, target, contentType, body, login string }

func get(target string) request       { return request{method: "GET", target: target} }
func put(target, body string) request { return request{method: "PUT", target: target, body: body} }

// A response receives its body in the background.
type response struct {
	*http.Response
	cancel func()
	ended  chan struct{}
	lock   sync.Mutex
	body   []byte
}

func send(endpoint string, q request) *response {
	ctx, cancel := context.WithCancel(context.Background())
	out, err := http.NewRequestWithContext(ctx, q.method, "http://"+endpoint, strings.NewReader(q.body))
	must(err)
	out.URL.Opaque, out.URL.RawQuery, _ = strings.Cut(q.target, "?")
	if q.contentType != "" {
		out.Header.Set("Content-Type", q.contentType)
	}
	if q.login != "" {
		out.Header.Set("Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(q.login)))
	}
	in, err := transport.RoundTrip(out)
	if err != nil {
		log.Fatalf("%s: %+q: %v", endpoint, q, err)
	}
	r := &response{Response: in, cancel: cancel, ended: make(chan struct{})}
	go func() {
		defer close(r.ended)
		defer in.Body.Close()
		if _, err := io.CopyBuffer(r, in.Body, make([]byte, 2048)); err != nil {
			fmt.Fprint(r, err)
		}
	}()
	return r
}

func (r *response) Write(data []byte) (int, error) {
	r.lock.Lock()
	defer r.lock.Unlock()
	r.body = append(r.body, data...)
	return len(data), nil
}

func (r *response) received() string {
	r.lock.Lock()
	defer r.lock.Unlock()
	return string(r.body)
}

func (r *response) whole() string {
	select {
	case <-r.ended:
	case <-time.After(timeout):
		log.Fatalf("%s %s: the body does not end: %s", r.Request.Host, r.Request.URL, r)
	}
	return r.received()
}

// head omits the framing and the date. Raft's index and term depend on timing, so only their presence counts.
func (r *response) head() string {
	header := r.Header.Clone()
	header.Del("Date")
	header.Del("Content-Length")
	for _, name := range []string{"X-Raft-Index", "X-Raft-Term"} {
		if header.Get(name) > "0" {
			header.Set(name, "positive")
		}
	}
	select {
	case <-r.ended:
		return fmt.Sprint(r.StatusCode, header)
	default:
		return fmt.Sprint(r.StatusCode, header, " open")
	}
}

func (r *response) String() string { return fmt.Sprintf("%s %.1500s", r.head(), r.received()) }

var kinds = regexp.MustCompile(`"(action|errorCode)":[^,}]*`)

func (r *response) outcome() string {
	return fmt.Sprint(r.StatusCode, " ", kinds.FindString(r.received()))
}

type exchange struct {
	number       int
	request      request
	ours, theirs *response
}

var times = regexp.MustCompile(`"expiration":"[^"]*Z"(,"ttl":-?\d+)?`)

// equal compares bodies byte by byte, except for times and for the order of a listing that need not be sorted.
func (e exchange) equal() bool {
	if e.ours.head() != e.theirs.head() {
		return false
	}
	ours, theirs := e.ours.received(), e.theirs.received()
	if e.theirs.Request.URL.Query().Get("sorted") != "true" {
		ours, theirs = sortListings(ours), sortListings(theirs)
	}
	return times.ReplaceAllString(ours, "TIME") == times.ReplaceAllString(theirs, "TIME") &&
		slices.EqualFunc(times.FindAllString(ours, -1), times.FindAllString(theirs, -1), closeInTime)
}

func closeInTime(ours, theirs string) bool {
	var a, b struct {
		Expiration time.Time
		TTL        int64
	}
	must(cmp.Or(json.Unmarshal([]byte("{"+ours+"}"), &a), json.Unmarshal([]byte("{"+theirs+"}"), &b)))
	return a.Expiration.Sub(b.Expiration).Abs().Seconds() <= skewSeconds && max(a.TTL-b.TTL, b.TTL-a.TTL) <= skewSeconds
}

func sortListings(text string) string {
	before, after, _ := strings.Cut(text, `"nodes":`)
	decoder := json.NewDecoder(strings.NewReader(after))
	var nodes []json.RawMessage
	if decoder.Decode(&nodes) != nil {
		return text
	}
	var sorted []string
	for _, node := range nodes {
		sorted = append(sorted, sortListings(string(node)))
	}
	slices.Sort(sorted)
	return before + `"nodes":[` + strings.Join(sorted, ",") + "]" + after[decoder.InputOffset():]
}
