// Command protocols prints what a TLS listener serves to clients with various ALPN offers, or with odd server names.
//
//	protocols alpn|sni ADDRESS CERTIFICATE KEY
package main

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"strings"
	"time"
)

func main() {
	if len(os.Args) != 5 {
		log.Fatal("usage: protocols alpn|sni ADDRESS CERTIFICATE KEY")
	}
	pair, err := tls.LoadX509KeyPair(os.Args[3], os.Args[4])
	if err != nil {
		log.Fatal(err)
	}
	config := &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{pair}}
	if os.Args[1] == "sni" {
		serverNames("https://"+os.Args[2], config)
	} else {
		offers("https://"+os.Args[2], config)
	}
}

// newClient dials by itself, because net/http would add to the ALPN offer.
func newClient(config *tls.Config) *http.Client {
	dialer := tls.Dialer{Config: config.Clone()}
	return &http.Client{Timeout: time.Minute, Transport: &http.Transport{DialTLSContext: dialer.DialContext, ForceAttemptHTTP2: true}}
}

func offers(url string, config *tls.Config) {
	for _, offer := range []string{"h2", "h2 http/1.1", "http/1.1 h2", "http/1.1", ""} {
		config.NextProtos = strings.Fields(offer)
		client := newClient(config)
		show := func(name, outcome string) { fmt.Printf("[%s] %s: %s\n", offer, name, outcome) }
		for _, path := range []string{"/health", "/readyz", "/metrics", "/version", "/missing"} {
			show(path, outcome(client.Get(url+path)))
		}
		show("HEAD", outcome(client.Head(url+"/metrics")))
		show("watch", watch(client, url))
		if strings.Contains(offer, "h2") {
			empty := strings.NewReader("\x00\x00\x00\x00\x00")
			show("gRPC", outcome(client.Post(url+"/etcdserverpb.Maintenance/Status", "application/grpc", empty)))
		}
	}
}

func outcome(response *http.Response, err error) string {
	if err != nil {
		log.Print(err)
		return "no response"
	}
	defer response.Body.Close()
	length, err := io.Copy(io.Discard, response.Body)
	if err != nil {
		return "truncated"
	}
	return fmt.Sprintf("%s %d body=%t grpc-status=%s", response.Proto, response.StatusCode, length > 0, response.Trailer.Get("grpc-status"))
}

// watch puts a large value through the JSON gateway while a watch is open, and expects it as an event.
func watch(client *http.Client, url string) string {
	post := func(path, body string) (*http.Response, error) {
		return client.Post(url+path, "application/json", strings.NewReader(body))
	}
	response, err := post("/v3/watch", `{"create_request":{"key":"aw=="}}`)
	if err != nil || response.StatusCode != http.StatusOK {
		return outcome(response, err)
	}
	defer response.Body.Close()
	lines, value := bufio.NewReader(response.Body), strings.Repeat("dmFs", 25000)
	created, _ := lines.ReadString('\n')
	put := outcome(post("/v3/kv/put", `{"key":"aw==","value":"`+value+`"}`))
	event, _ := lines.ReadString('\n')
	return fmt.Sprintf("created=%t event=%t put %s", strings.Contains(created, "created"), strings.Contains(event, value), put)
}

// serverNames fails unless each handshake succeeds, and prints how many of them needed a HelloRetryRequest.
func serverNames(url string, config *tls.Config) {
	retries := 0
	// The last one spreads the ClientHello over two records.
	for _, name := range []string{"localhost:2379", "[::1]:2379", "a,b c", "/run/etcd.sock", "etcd.1", "é", strings.Repeat("a", 20000)} {
		tls12, retry := config.Clone(), config.Clone()
		tls12.MaxVersion = tls.VersionTLS12
		// Only the first gets a key share. The second is one that rustls lacks by default.
		retry.CurvePreferences = []tls.CurveID{tls.SecP384r1MLKEM1024, tls.CurveP521}
		for _, config := range []*tls.Config{config, tls12, retry} {
			config.ServerName = name
			response, err := newClient(config).Get(url + "/version")
			if err != nil {
				log.Fatalf("%.20q: %v", name, err)
			}
			response.Body.Close()
			if response.TLS.HelloRetryRequest {
				retries++
			}
		}
	}
	fmt.Println(retries, "retries")
}
