package main

import (
	"crypto/tls"
	"fmt"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
)

// smallRequest lets the pods of several releases fit on a node with two CPUs.
const smallRequest = "resources.requests.cpu=20m"

// A release is one called etcd, in a namespace that enforces the restricted policy.
type release struct {
	namespace string
	deployer  deployer
	// The directory of the chart, and what precedes oxetcd's values in it.
	chart, valuePrefix string
	tls                *tls.Config
	password           string
	load               *load
	// The cluster ID that the first check saw.
	clusterID uint64
}

func newRelease(namespace string, isRendered bool) *release {
	r := &release{namespace: namespace, deployer: helm{namespace}, chart: currentChart()}
	if isRendered {
		r.deployer = &rendered{namespace: namespace}
	}
	r.create(fmt.Sprintf(`{apiVersion: v1, kind: Namespace, metadata: {name: %s,
  labels: {scenario: %s, pod-security.kubernetes.io/enforce: restricted}}}`, namespace, scenario{name: *childName}.namespace()))
	return r
}

func currentChart() string { return *root + "/packaging/helm/oxetcd" }

func (r *release) isRendered() bool {
	_, is := r.deployer.(*rendered)
	return is
}

func (r *release) kubectl(words ...string) string {
	return run(append([]string{"kubectl", "--namespace", r.namespace}, words...)...)
}

func (r *release) create(object string) {
	_, err := try("---\n"+object, "kubectl", "--namespace", r.namespace, "create", "-f", "-")
	check(err)
}

// tryHelm runs Helm itself, whatever the deployer.
func (r *release) tryHelm(verb string, flags ...string) error {
	return helm{r.namespace}.try(append([]string{verb, "etcd", r.chart}, flags...)...)
}

func (r *release) prefixed(values []string) []string {
	var all []string
	for _, value := range values {
		all = append(all, r.valuePrefix+value)
	}
	return all
}

func (r *release) install(values ...string) {
	check(r.deployer.install(r.chart, r.prefixed(slices.Concat([]string{smallRequest}, values))))
}

func (r *release) tryUpgrade(values ...string) error {
	return r.deployer.upgrade(r.chart, r.prefixed(values), false)
}

func (r *release) upgrade(values ...string) { check(r.tryUpgrade(values...)) }

// uninstall waits until the pods are gone, and keeps their volumes.
func (r *release) uninstall() {
	r.deployer.uninstall()
	r.awaitReady(0)
}

// start installs count members, and starts writers that use up to five.
func (r *release) start(count int, values ...string) {
	r.install(append(values, fmt.Sprint("replicas=", count))...)
	r.awaitReady(count)
	r.load = startLoad(r.client(5))
	r.verify("install", count)
}

// scaleByHand changes nothing but the StatefulSet's replicas.
func (r *release) scaleByHand(count int) {
	r.kubectl("scale", "statefulset", "etcd", fmt.Sprint("--replicas=", count))
}

func (r *release) scaleByUpgrade(count int) { r.upgrade(fmt.Sprint("replicas=", count)) }

func (r *release) host(ordinal int) string {
	return fmt.Sprintf("etcd-%d.etcd-headless.%s.svc.cluster.local", ordinal, r.namespace)
}

func (r *release) endpoint(ordinal int) string { return r.host(ordinal) + ":2379" }

func (r *release) endpoints(count int) []string {
	var endpoints []string
	for ordinal := range count {
		endpoints = append(endpoints, r.endpoint(ordinal))
	}
	return endpoints
}

// client connects to the first count pods, which need not all exist.
func (r *release) client(count int) *clientv3.Client { return r.connect(r.endpoints(count)...) }

func (r *release) connect(endpoints ...string) *clientv3.Client {
	config := r.clientConfig(endpoints)
	config.DialTimeout = 5 * time.Second
	var client *clientv3.Client
	await("a connection", func() (err error) {
		client, err = clientv3.New(config)
		return err
	})
	return client
}

func (r *release) clientConfig(endpoints []string) clientv3.Config {
	config := clientv3.Config{Endpoints: endpoints, TLS: r.tls, Logger: zap.NewNop()}
	// A new pod has a new address.
	redial := backoff.Config{BaseDelay: 200 * time.Millisecond, Multiplier: 1, MaxDelay: time.Second}
	config.DialOptions = []grpc.DialOption{grpc.WithConnectParams(grpc.ConnectParams{Backoff: redial, MinConnectTimeout: 2 * time.Second})}
	config.DialOptions = append(config.DialOptions, grpc.WithContextDialer(dialPod))
	if r.password != "" {
		config.Username, config.Password = "root", r.password
	}
	return config
}
