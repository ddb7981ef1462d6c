package main

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

const kvRangeStream method = "etcdserverpb.KV.RangeStream"

func (d *dice) streamRequest() *pb.RangeRequest {
	request := d.rangeRequest()
	if sortedStream.applies(request.SortOrder == pb.RangeRequest_NONE && request.SortTarget != pb.RangeRequest_KEY) {
		request.SortTarget = pb.RangeRequest_KEY
	}
	return request
}

// inOnePiece puts the parts of a streamed range together.
func (a *answer) inOnePiece() (*answer, error) {
	whole := &pb.RangeStreamResponse{}
	for _, part := range a.messages {
		if err := (proto.UnmarshalOptions{Merge: true}).Unmarshal(part, whole); err != nil {
			return nil, err
		}
	}
	encoded, err := proto.MarshalOptions{Deterministic: true}.Marshal(whole)
	return &answer{messages: [][]byte{encoded}, code: a.code, text: a.text}, err
}
