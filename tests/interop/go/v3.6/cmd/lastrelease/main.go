// Command lastrelease is Go etcd 3.6 for the robustness suite.
//
// The suite asks every member for its failpoints at GOFAIL_HTTP and panics if nothing listens there. This build has no
// failpoints and says so, which leaves kills, network faults and member replacement for mixed clusters.
package main

import (
	"log"
	"net"
	"net/http"
	"os"

	"go.etcd.io/etcd/server/v3/etcdmain"
)

func main() {
	if address := os.Getenv("GOFAIL_HTTP"); address != "" {
		listener, err := net.Listen("tcp", address)
		if err != nil {
			log.Fatalf("GOFAIL_HTTP=%s: %v", address, err)
		}
		go func() { log.Fatal(http.Serve(listener, http.HandlerFunc(listFailpoints))) }()
	}
	etcdmain.Main(os.Args)
}

// listFailpoints serves the empty list and rejects everything else.
func listFailpoints(response http.ResponseWriter, request *http.Request) {
	if request.Method != http.MethodGet || request.URL.Path != "/" {
		http.Error(response, "this build has no failpoints", http.StatusBadRequest)
	}
}
