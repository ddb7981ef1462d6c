// One kube-apiserver process through a switchover to a standby, and then through the loss of that site.

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// A frontend stands for the load balancer or DNS name that an operator points at the active site.
type frontend struct {
	url    string
	target atomic.Pointer[member]
}

func startFrontend(first *member) *frontend {
	// Every server certificate of kubeadm names this address.
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	f := &frontend{url: "https://" + listener.Addr().String()}
	f.target.Store(first)
	go func() {
		for {
			go f.forward(must(listener.Accept()))
		}
	}()
	return f
}

func (f *frontend) forward(client net.Conn) {
	defer client.Close()
	server, err := net.Dial("tcp", strings.TrimPrefix(f.target.Load().clientURL, "https://"))
	if err != nil {
		return
	}
	go func() {
		_, _ = io.Copy(server, client)
		server.Close()
	}()
	_, _ = io.Copy(client, server)
}

// startWith starts oxetcd with the flags of kubeadm, and then these.
func (m *member) startWith(flags ...string) {
	p := m.pods[oxetcd]
	flags = slices.Concat(p.flags, []string{"--backup-url=file://" + filepath.Join(*directory, "archive"), "--backup-max-lag=1s"}, flags)
	m.program, m.process = oxetcd, spawn(m.name, filepath.Join(*oxetcdBin, "etcd"), flags, p.variables...)
}

// startStandby returns once it follows. It takes its certificates from the CA of primary.
func startStandby(primary cluster, number int) *member {
	m := newMember(fmt.Sprint("standby", number), fmt.Sprint("127.0.3.", number))
	primary.provision(m)
	m.patchPod()
	m.startWith("--standby-url=file://"+filepath.Join(*directory, "archive"), "--initial-cluster="+m.name+"="+m.peerURL)
	m.awaitProbes(m.pods[oxetcd])
	return m
}

func (m *member) etcdctl(arguments ...string) string {
	return string(must(run(filepath.Join(*oxetcdBin, "etcdctl"), slices.Concat(arguments, m.clientFlags())...)))
}

func (m *member) promote(want string, flags ...string) {
	report := m.etcdctl(append([]string{"standby", "promote"}, flags...)...)
	progress("%s", strings.TrimSpace(report))
	if !strings.Contains(report, want) {
		check(fmt.Errorf("the promotion does not report %q", want))
	}
}

// finalRevision waits until the standby has all that its stopped primary has archived, and returns its revision.
func (m *member) finalRevision() int64 {
	var status struct {
		Primary  string
		Revision int64
	}
	await("the standby to show its primary as stopped", func() error {
		check(json.Unmarshal([]byte(m.etcdctl("standby", "status", "--write-out=json")), &status))
		if status.Primary != "stopped" {
			return fmt.Errorf("it is %s", status.Primary)
		}
		return nil
	})
	return status.Revision
}

func twoSites() {
	progress("generating certificates and manifests with kubeadm; starting three members and a standby")
	members := newCluster()
	for _, m := range members {
		m.patchPod()
		m.startWith()
	}
	for _, m := range members {
		m.awaitProbes(m.pods[oxetcd])
	}
	first, front := startStandby(members, 1), startFrontend(members[0])
	api := startAPIServerAt(members[0], []string{front.url})
	load := startLoad(api)
	steadyState(members, load)

	progress("switchover under load: no acknowledged write may be lost, and no watch may have to relist")
	for _, m := range slices.Backward(members) {
		m.process.stop()
	}
	first.promote("no write is missing", fmt.Sprint("--final-revision=", first.finalRevision()))
	front.target.Store(first)
	load.awaitProgress()
	steadyState(cluster{first}, load)
	load.finish()
	load.verify()

	progress("site loss under load: informers must drop the lost objects, and see every later one")
	loseSite(api, front, first, startStandby(members, 2))
	api.process.kill()
	progress("passed")
}

func loseSite(api *apiServer, front *frontend, primary, standby *member) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var informers []*informer
	var writers sync.WaitGroup
	var stopping atomic.Bool
	for _, name := range []string{"configmaps", "secrets"} {
		i := &informer{resource: &resource{api: api, name: name, counts: map[counter]int{}}}
		informers = append(informers, i)
		go i.run(ctx)
		writers.Go(func() {
			for round := 0; !stopping.Load(); round++ {
				_, _ = i.write(added, fmt.Sprint("late-", round), state{})
				time.Sleep(10 * time.Millisecond)
			}
		})
	}
	awaitCreates := func() {
		for _, i := range informers {
			before := i.counted()[creates]
			await("creates of "+i.name, func() error {
				if done := i.counted()[creates] - before; done < 200 {
					return fmt.Errorf("only %d", done)
				}
				return nil
			})
		}
	}
	awaitCreates()
	// Midway between two uploads.
	for shown := standby.status().Header.Revision; standby.status().Header.Revision == shown; {
	}
	time.Sleep(150 * time.Millisecond)
	primary.process.kill()
	standby.promote("marked compacted", "--force")
	front.target.Store(standby)
	awaitCreates()
	stopping.Store(true)
	writers.Wait()
	lost := 0
	for _, i := range informers {
		lost += i.verify(standby)
	}
	if lost == 0 {
		check(fmt.Errorf("no write was lost, so the run shows nothing"))
	}
	standby.process.kill()
}

// An informer lists, watches, and lists again when its resourceVersion is gone.
type informer struct {
	*resource
	objects map[string]state
	relists int
}

func (i *informer) run(ctx context.Context) {
	for ; ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
		l, err := i.list()
		if err != nil {
			continue
		}
		i.locked(func() { i.objects, i.relists = maps.Clone(l.objects), i.relists+1 })
		for ; ctx.Err() == nil && !hasStatus(err, http.StatusGone); time.Sleep(200 * time.Millisecond) {
			err = i.follow(ctx, &l.revision)
		}
	}
}

func (i *informer) follow(ctx context.Context, revision *int64) error {
	stream, err := i.api.open(ctx, http.MethodGet, fmt.Sprint(i.path(), "?watch=true&resourceVersion=", *revision), nil)
	if err != nil {
		return err
	}
	defer stream.Close()
	for decoder := json.NewDecoder(stream); ; {
		var event struct {
			Type   changeKind
			Object struct {
				object
				statusError
			}
		}
		if err := decoder.Decode(&event); err != nil {
			return err
		}
		if event.Type == "ERROR" {
			return event.Object.statusError
		}
		*revision = event.Object.Metadata.Revision
		i.locked(func() { i.objects[event.Object.Metadata.Name] = event.Object.state() })
	}
}

// verify compares the informer with a list and with the keys in etcd, and returns how many acknowledged creates are lost.
func (i *informer) verify(m *member) (lost int) {
	prefix := "/registry/" + i.name + "/default/"
	keys := strings.Fields(strings.ReplaceAll(m.etcdctl("get", "--prefix", "--keys-only", prefix), prefix, ""))
	await("the informer of "+i.name, func() error {
		l, err := i.list()
		i.locked(func() {
			if err == nil && !(maps.Equal(l.objects, i.objects) && slices.Equal(keys, slices.Sorted(maps.Keys(i.objects)))) {
				err = fmt.Errorf("it has %d objects, a list %d and etcd %d", len(i.objects), len(l.objects), len(keys))
			}
		})
		return err
	})
	i.locked(func() {
		for _, w := range i.history.writes {
			if _, exists := i.objects[w.name]; w.outcome == acknowledged && !exists {
				lost++
			}
		}
		progress("the informer of %s equals etcd: %d objects, %d lists, %d acknowledged creates lost", i.name, len(keys), i.relists, lost)
	})
	return lost
}
