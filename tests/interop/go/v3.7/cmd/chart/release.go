package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
)

// A release is one called etcd, in a namespace that enforces the restricted policy.
type release struct {
	namespace string
	tls       *tls.Config
	password  string
	load      *load
}

func newRelease(namespace string) *release {
	run("kubectl", "create", "namespace", namespace)
	run("kubectl", "label", "namespace", namespace, "pod-security.kubernetes.io/enforce=restricted")
	return &release{namespace: namespace}
}

func (r *release) remove() {
	if r.load != nil {
		r.load.stop()
	}
	run("kubectl", "delete", "namespace", r.namespace, "--wait=false")
}

func (r *release) kubectl(words ...string) string {
	return run(append([]string{"kubectl", "--namespace", r.namespace}, words...)...)
}

func (r *release) tryHelm(verb string, flags ...string) error {
	words := []string{"helm", "--namespace", r.namespace, verb, "etcd", *root + "/packaging/helm/oxetcd"}
	_, err := try("", append(words, flags...)...)
	return err
}

func (r *release) install(values ...string) {
	check(r.tryHelm("install", "--set="+strings.Join(values, ",")))
}

func (r *release) upgrade(values ...string) {
	check(r.tryHelm("upgrade", "--reuse-values", "--set="+strings.Join(values, ",")))
}

func (r *release) host(ordinal int) string {
	return fmt.Sprintf("etcd-%d.etcd-headless.%s.svc.cluster.local", ordinal, r.namespace)
}

func (r *release) endpoint(ordinal int) string { return r.host(ordinal) + ":2379" }

// client connects to the first count pods, which need not exist.
func (r *release) client(count int) *clientv3.Client {
	var endpoints []string
	for ordinal := range count {
		endpoints = append(endpoints, r.endpoint(ordinal))
	}
	return r.connect(endpoints...)
}

func (r *release) connect(endpoints ...string) *clientv3.Client {
	config := clientv3.Config{Endpoints: endpoints, TLS: r.tls, Logger: zap.NewNop(), DialTimeout: 5 * time.Second}
	// A new pod has a new address.
	redial := backoff.Config{BaseDelay: 200 * time.Millisecond, Multiplier: 1, MaxDelay: time.Second}
	config.DialOptions = []grpc.DialOption{grpc.WithConnectParams(grpc.ConnectParams{Backoff: redial, MinConnectTimeout: 2 * time.Second})}
	if r.password != "" {
		config.Username, config.Password = "root", r.password
	}
	var client *clientv3.Client
	await("a connection", func() (err error) {
		client, err = clientv3.New(config)
		return err
	})
	return client
}

func timeout(seconds int) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.Background(), time.Duration(seconds)*time.Second)
}

// awaitReady waits until exactly count pods exist, all ready and of the newest template.
func (r *release) awaitReady(count int) {
	await(fmt.Sprintf("%d ready pods", count), func() error {
		fields := strings.Split(r.kubectl("get", "statefulset", "etcd", "-o",
			"jsonpath={.metadata.generation},{.status.observedGeneration},{.status.replicas},{.status.updatedReplicas},{.status.availableReplicas}"), ",")
		want := fmt.Sprint(count)
		if fields[0] != fields[1] || fields[2] != want || fields[3] != want || fields[4] != want {
			return fmt.Errorf("generation, observed, existing, updated and available: %v", fields)
		}
		return nil
	})
}

// pods returns one field of each member's pod.
func (r *release) pods(field string) []string {
	return strings.Fields(r.kubectl("get", "pods", "-l", "app.kubernetes.io/component=etcd", "-o", "jsonpath={.items[*]"+field+"}"))
}

// wipe deletes pods together with their volumes.
func (r *release) wipe(ordinals ...int) {
	pods := []string{"delete", "pod"}
	for _, ordinal := range ordinals {
		r.kubectl("delete", "pvc", fmt.Sprintf("data-etcd-%d", ordinal), "--wait=false")
		pods = append(pods, fmt.Sprintf("etcd-%d", ordinal))
	}
	r.kubectl(pods...)
}

func (r *release) status(ordinal int) *clientv3.StatusResponse {
	var status *clientv3.StatusResponse
	await("a status", func() (err error) {
		ctx, cancel := timeout(5)
		defer cancel()
		status, err = r.load.client.Status(ctx, r.endpoint(ordinal))
		return err
	})
	return status
}

func (r *release) leader() int {
	for ordinal := range 3 {
		if status := r.status(ordinal); status.Leader == status.Header.MemberId {
			return ordinal
		}
	}
	fail("no leader")
	return 0
}

// step runs change under writes, and checks the cluster of count members that it leaves. It returns the longest write stall.
func (r *release) step(name string, count int, change func()) time.Duration {
	r.load.resetStall()
	change()
	r.awaitReady(count)
	return r.verify(name, count)
}

func (r *release) verify(name string, count int) time.Duration {
	r.load.awaitWrites()
	stall, failed := r.load.resetStall()
	var revision int64
	var acknowledged int
	await("the check of the writes", func() (err error) {
		revision, acknowledged, err = r.load.verify()
		return err
	})
	await("the member list and the hashes", func() error { return r.compareMembers(count, revision) })
	say("  %s: %d members with equal hashes have all %d acknowledged writes; %d failed, longest stall %.2f s",
		name, count, acknowledged, failed, stall.Seconds())
	return stall
}

func (r *release) compareMembers(count int, revision int64) error {
	ctx, cancel := timeout(20)
	defer cancel()
	list, err := r.load.client.MemberList(ctx)
	if err != nil {
		return err
	}
	for _, member := range list.Members {
		if len(list.Members) != count || member.IsLearner {
			return fmt.Errorf("not %d voters: %v", count, list.Members)
		}
	}
	hashes := map[uint32]bool{}
	for ordinal := range count {
		hash, err := r.load.client.HashKV(ctx, r.endpoint(ordinal), revision)
		if err != nil {
			return err
		}
		hashes[hash.Hash] = true
	}
	if len(hashes) != 1 {
		fail("the hashes at revision %d differ: %v", revision, hashes)
	}
	return nil
}
