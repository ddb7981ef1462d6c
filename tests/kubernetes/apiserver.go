// kube-apiserver and a minimal client for it.

package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"oxetcd.test/launcher"
)

const eventTTL = 8 * time.Second

type apiServer struct {
	url, token string
	flags      []string
	client     http.Client
	process    *process
}

func startAPIServer(members cluster) *apiServer {
	var endpoints []string
	for _, m := range members {
		endpoints = append(endpoints, m.clientURL)
	}
	return startAPIServerAt(members[0], endpoints)
}

// startAPIServerAt uses the address and the certificates of node.
func startAPIServerAt(node *member, endpoints []string) *apiServer {
	address := must(launcher.FreeAddress(node.ip))
	a := &apiServer{url: "https://" + address, token: rand.Text()}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile(node.pki("ca.crt"))))
	a.client.Transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: true}
	a.flags = []string{
		"--etcd-servers=" + strings.Join(endpoints, ","),
		"--etcd-cafile=" + node.pki("etcd/ca.crt"),
		"--etcd-certfile=" + node.pki("apiserver-etcd-client.crt"),
		"--etcd-keyfile=" + node.pki("apiserver-etcd-client.key"),
		"--etcd-compaction-interval=10s",
		"--event-ttl=" + eventTTL.String(),
		"--watch-cache-sizes=secrets#0",
		"--bind-address=" + node.ip,
		"--advertise-address=" + node.ip,
		"--secure-port=" + strings.TrimPrefix(address, node.ip+":"),
		"--endpoint-reconciler-type=none", // It rejects loopback addresses.
		"--tls-cert-file=" + node.pki("apiserver.crt"),
		"--tls-private-key-file=" + node.pki("apiserver.key"),
		"--authorization-mode=Node,RBAC",
		"--token-auth-file=" + writeFile(node.path("tokens.csv"), []byte(a.token+",load,load,system:masters\n")),
		"--service-account-issuer=" + a.url,
		"--service-account-key-file=" + node.pki("sa.pub"),
		"--service-account-signing-key-file=" + node.pki("sa.key"),
		"--service-cluster-ip-range=10.96.0.0/12",
	}
	a.start()
	return a
}

func (a *apiServer) start() {
	a.process = spawn("kube-apiserver", *kubeAPIServer, a.flags)
	for _, path := range []string{"/readyz", namespace} {
		await("kube-apiserver's "+path, func() error { return a.do(http.MethodGet, path, nil, nil) })
	}
}

// do sends body and decodes the response into result; either may be nil.
func (a *apiServer) do(method, path string, body, result any) error {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	response, err := a.open(ctx, method, path, body)
	if err != nil {
		return err
	}
	defer response.Close()
	if result == nil {
		return nil
	}
	return json.NewDecoder(response).Decode(result)
}

func (a *apiServer) open(ctx context.Context, method, path string, body any) (io.ReadCloser, error) {
	var encoded []byte
	if body != nil {
		encoded = must(json.Marshal(body))
	}
	request := must(http.NewRequestWithContext(ctx, method, a.url+path, bytes.NewReader(encoded)))
	request.Header.Set("Authorization", "Bearer "+a.token)
	request.Header.Set("Content-Type", "application/json")
	response, err := a.client.Do(request)
	if err != nil {
		return nil, err
	}
	if err := statusOf(response); err != nil {
		response.Body.Close()
		return nil, err
	}
	return response.Body, nil
}

type statusError struct {
	Code    int
	Message string
}

func (e statusError) Error() string { return fmt.Sprintf("status %d: %s", e.Code, e.Message) }

func statusOf(response *http.Response) error {
	if response.StatusCode < http.StatusMultipleChoices {
		return nil
	}
	body, _ := io.ReadAll(response.Body)
	return statusError{response.StatusCode, string(bytes.TrimSpace(body))}
}

func hasStatus(err error, code int) bool {
	status, ok := errors.AsType[statusError](err)
	return ok && status.Code == code
}
