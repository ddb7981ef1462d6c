package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
)

// dialPod connects to the pod that has this host name now, as a Service would. Through the DNS cache, a writer could reach the
// cluster of another scenario. See tests/chart/ipam.sh for the files.
func dialPod(ctx context.Context, endpoint string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(endpoint)
	if err != nil {
		return nil, err
	}
	if labels := strings.Split(host, "."); len(labels) > 3 && labels[3] == "svc" {
		name := labels[2] + "/" + labels[0]
		address := addressOf(name)
		if address == "" {
			return nil, fmt.Errorf("%s has no address", name)
		}
		connection, err := (&net.Dialer{}).DialContext(ctx, "tcp", net.JoinHostPort(address, port))
		if err == nil && addressOf(name) != address {
			_ = connection.Close()
			return nil, fmt.Errorf("%s has lost its address", name)
		}
		return connection, err
	}
	return (&net.Dialer{}).DialContext(ctx, "tcp", endpoint)
}

// addressOf takes NAMESPACE/POD, and returns "" while that has no address.
func addressOf(name string) string {
	log, _ := os.ReadFile("/var/log/addresses.log")
	freed := map[string]bool{}
	for _, line := range slices.Backward(strings.Split(string(log), "\n")) {
		if !strings.HasSuffix(line, " "+name) {
			continue
		}
		// TIME ADDRESS EVENT by NAME. A pod that was force-deleted may end after its successor has started.
		if fields := strings.Fields(line); fields[2] == "freed" {
			freed[fields[1]] = true
		} else if !freed[fields[1]] {
			return fields[1]
		}
	}
	return ""
}
