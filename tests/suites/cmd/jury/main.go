// Command jury loads a new cluster with etcd's own robustness traffic until its standard input ends, then has etcd's own
// validator judge what its clients saw: whether the order of the WAL explains it, and whether watches kept their
// promises.
//
//	jury --endpoints URL,URL,... --data DIR,DIR,...
//
// The data directories are those of the members, whose logs say what was persisted. It prints a line for each part of the
// judgement, and ends with status 1 if one of them is not good.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
)

const (
	// searchTimeout bounds the search for an order of all operations, and so its memory, which can grow by gigabytes per minute.
	searchTimeout = 2 * time.Minute
	// requestsPerSecond leaves CPU time to the members.
	requestsPerSecond = 200
	// keys are few, so that operations meet.
	keys = 10
)

func main() {
	endpoints := flag.String("endpoints", "", "URL of every member, with commas between them")
	data := flag.String("data", "", "data directory of every member, with commas between them")
	flag.Parse()
	reports, err := record(strings.Split(*endpoints, ","))
	if err == nil {
		err = judge(reports, strings.Split(*data, ","))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "jury:", err)
		os.Exit(1)
	}
}

// record returns what all clients saw while standard input was open.
func record(endpoints []string) ([]report.ClientReport, error) {
	ctx, log, start, ids := context.Background(), zap.NewNop(), time.Now(), identity.NewIDProvider()
	callers, watchers := client.NewSet(ids, start), client.NewSet(ids, start)
	defer callers.Close()
	defer watchers.Close()
	// The validator knows the whole history or nothing.
	if err := traffic.CheckEmptyDatabaseAtStart(ctx, log, endpoints, callers); err != nil {
		return nil, err
	}
	newest := make(chan int64, 1)
	var both errgroup.Group
	both.Go(func() error {
		defer close(newest)
		if err := load(ctx, endpoints, callers); err != nil {
			return err
		}
		newest <- report.OperationsMaxRevision(callers.Reports())
		return nil
	})
	both.Go(func() error {
		return client.CollectClusterWatchEvents(ctx, client.CollectClusterWatchEventsParam{
			Lg: log, Endpoints: endpoints, MaxRevisionChan: newest, ClientSet: watchers,
		})
	})
	err := both.Wait()
	return slices.Concat(callers.Reports(), watchers.Reports()), err
}

// load runs the clients that change and read keys until standard input ends.
func load(ctx context.Context, endpoints []string, clients *client.ClientSet) error {
	profile := traffic.KeyValue{MemberClientCount: 2 * len(endpoints), ClusterClientCount: 2}
	finish := make(chan struct{})
	var running sync.WaitGroup
	kind := traffic.EtcdPutDeleteLease
	err := traffic.SimulateKeyValueTraffic(ctx, &running, &profile, endpoints, clients, kind, traffic.RunTrafficLoopParam{
		QPSLimiter:                         rate.NewLimiter(requestsPerSecond, requestsPerSecond),
		IDs:                                clients.IdentityProvider(),
		LeaseIDStorage:                     identity.NewLeaseIDStorage(),
		NonUniqueRequestConcurrencyLimiter: traffic.NewConcurrencyLimiter(3),
		KeyStore:                           traffic.NewKeyStore(keys, "key"),
		Storage:                            traffic.NewKubernetesStorage(),
		Finish:                             finish,
	})
	if err != nil {
		return err
	}
	fmt.Println("started")
	_, _ = io.Copy(io.Discard, os.Stdin)
	close(finish)
	running.Wait()
	return nil
}

func judge(reports []report.ClientReport, members []string) error {
	persisted, err := report.PersistedRequests(zap.NewNop(), members)
	if err != nil {
		return err
	}
	return validateHistory(reports, persisted)
}

func validateHistory(reports []report.ClientReport, persisted []model.EtcdRequest) error {
	began := time.Now()
	dropped, err := linearize(reports, persisted)
	if err != nil {
		return fmt.Errorf("linearization: %w", err)
	}
	config := validate.Config{ExpectRevisionUnique: traffic.EtcdPutDeleteLease.ExpectUniqueRevision()}
	result := validate.ValidateAndReturnVisualize(zap.NewNop(), config, reports, persisted, searchTimeout)
	fmt.Printf("%d requests persisted, %d failed without effect, judged in %.1f s\n", len(persisted), dropped, time.Since(began).Seconds())
	var bad error
	for _, part := range []struct {
		name   string
		result validate.Result
	}{
		{"assumptions", result.Assumptions},
		{"linearization", result.Linearization.Result},
		{"watches", result.Watch},
		{"serializable reads", result.Serializable},
	} {
		fmt.Printf("%s: %s\n", part.name, part.result.Status)
		if part.result.Status != validate.Success {
			bad = errors.Join(bad, fmt.Errorf("%s: %s", part.name, part.result.Message))
		}
	}
	return bad
}
