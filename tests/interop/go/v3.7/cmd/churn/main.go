// Command churn sends seeded puts, transactions, deletes and lease requests until it is killed.
//
// It ignores failed requests: the caller kills members meanwhile, and checks that the revision advances.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"math/rand"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	workers = 4
	pause   = 5 * time.Millisecond
	keys    = 300
	leases  = 8
	// No lease may expire while a restored member is being compared.
	leaseTTL = 3600
)

func main() {
	endpoints := flag.String("endpoints", "", "comma-separated client addresses")
	seed := flag.Int64("seed", 1, "seed of the requests")
	flag.Parse()
	client, err := clientv3.New(clientv3.Config{Endpoints: strings.Split(*endpoints, ","), Logger: zap.NewNop()})
	if err != nil {
		log.Fatal(err)
	}
	for worker := range int64(workers) {
		go func() {
			random := rand.New(rand.NewSource(*seed*workers + worker))
			for range time.Tick(pause) {
				_ = request(client, random)
			}
		}()
	}
	select {}
}

func request(client *clientv3.Client, random *rand.Rand) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	key := fmt.Sprintf("key/%03d", random.Intn(keys))
	bytes := make([]byte, random.Intn(200))
	random.Read(bytes)
	value := string(bytes)
	// With so few IDs, many requests are committed and then rejected at apply.
	lease := clientv3.LeaseID(1 + random.Intn(leases))
	switch percent := random.Intn(100); {
	case percent < 4:
		_, err = clientv3.RetryLeaseClient(client).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: int64(lease), TTL: leaseTTL})
	case percent < 6:
		_, err = client.Revoke(ctx, lease)
	case percent < 20:
		_, err = client.Put(ctx, key, value, clientv3.WithLease(lease))
	case percent < 22:
		_, err = client.Delete(ctx, key[:len(key)-1], clientv3.WithPrefix())
	case percent < 32:
		_, err = client.Delete(ctx, key)
	case percent < 55:
		_, err = client.Txn(ctx).
			If(clientv3.Compare(clientv3.Version(key), ">", 1)).
			Then(clientv3.OpDelete(key), clientv3.OpPut(key+"/moved", value)).
			Else(clientv3.OpPut(key, value, clientv3.WithIgnoreLease()), clientv3.OpGet(key)).
			Commit()
	default:
		_, err = client.Put(ctx, key, value)
	}
	return err
}
