// Command stalls plays a member behind a gRPC proxy and a client in front of it, and fails if the proxy stalls a stream.
//
//	stalls --member ADDRESS --proxy ADDRESS
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"net"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

const timeout = time.Minute

type member struct {
	pb.UnimplementedKVServer
	pb.UnimplementedWatchServer
	// slowRead signals that the read of the key "slow" has arrived. It never gets a response.
	slowRead chan struct{}
}

func (m *member) Range(ctx context.Context, request *pb.RangeRequest) (*pb.RangeResponse, error) {
	if string(request.Key) == "slow" {
		m.slowRead <- struct{}{}
		<-ctx.Done()
	}
	return &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: 1}}, nil
}

func (m *member) Watch(stream pb.Watch_WatchServer) error {
	key := must(stream.Recv()).GetCreateRequest().Key
	check(stream.Send(&pb.WatchResponse{Header: &pb.ResponseHeader{Revision: 1}, Created: true}))
	<-m.slowRead
	events := []*mvccpb.Event{{Kv: &mvccpb.KeyValue{Key: key, ModRevision: 2}}}
	check(stream.Send(&pb.WatchResponse{Header: &pb.ResponseHeader{Revision: 2}, Events: events}))
	<-stream.Context().Done()
	return nil
}

// watch expects an event of one watch while the proxy checks the permission for a second one.
func watch(ctx context.Context, proxy *grpc.ClientConn) {
	stream := must(pb.NewWatchClient(proxy).Watch(ctx))
	for _, key := range []string{"quick", "slow"} {
		create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte(key)}}
		check(stream.Send(&pb.WatchRequest{RequestUnion: create}))
		response := must(stream.Recv())
		fmt.Println("created:", response.Created, "events:", len(response.Events))
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func main() {
	memberAddress := flag.String("member", "", "host:port to listen on, the proxy's endpoint")
	proxyAddress := flag.String("proxy", "", "host:port of the proxy")
	flag.Parse()
	if *memberAddress == "" || *proxyAddress == "" {
		log.Fatal("usage: stalls --member ADDRESS --proxy ADDRESS")
	}
	server, mock := grpc.NewServer(), &member{slowRead: make(chan struct{})}
	pb.RegisterKVServer(server, mock)
	pb.RegisterWatchServer(server, mock)
	listener := must(net.Listen("tcp", *memberAddress))
	go func() { check(server.Serve(listener)) }()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	watch(ctx, must(grpc.NewClient(*proxyAddress, grpc.WithTransportCredentials(insecure.NewCredentials()))))
}
