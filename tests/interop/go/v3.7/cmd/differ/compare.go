package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// isSame compares two answers: first as bytes, then without what may differ.
func (e exchange) isSame() (bool, error) {
	if e.ours.equals(e.theirs) {
		return true, nil
	}
	if e.call.method == kvRangeStream {
		return e.isSameInOnePiece()
	}
	if e.ours.code != e.theirs.code || e.ours.text != e.theirs.text || len(e.ours.messages) != len(e.theirs.messages) {
		return false, nil
	}
	ours, err := e.ours.decoded(e.call.method)
	if err != nil {
		return false, fmt.Errorf("our answer to %s: %w", e.call, err)
	}
	theirs, err := e.theirs.decoded(e.call.method)
	if err != nil {
		return false, fmt.Errorf("Go's answer to %s: %w", e.call, err)
	}
	for index := range ours {
		level(e.call.request, ours[index])
		level(e.call.request, theirs[index])
		if !proto.Equal(ours[index], theirs[index]) {
			return false, nil
		}
	}
	return true, nil
}

func (e exchange) isSameInOnePiece() (bool, error) {
	ours, err := e.ours.inOnePiece()
	if err != nil {
		return false, fmt.Errorf("our answer to %s: %w", e.call, err)
	}
	theirs, err := e.theirs.inOnePiece()
	return ours.equals(theirs), err
}

// level takes out of an answer what may differ.
func level(request, message proto.Message) {
	switch message := message.(type) {
	case *pb.RangeResponse:
		levelTies(request.(*pb.RangeRequest), message)
	case *pb.TxnResponse:
		levelTiesOfTxn(request.(*pb.TxnRequest), message)
	case *pb.StatusResponse:
		message.DbSize, message.DbSizeInUse = 0, 0
		message.RaftIndex, message.RaftAppliedIndex = 0, 0
		for index, text := range message.Errors {
			// Go's protobuf library puts one or two spaces between fields, depending on a hash of the binary.
			message.Errors[index] = strings.ReplaceAll(text, "  ", " ")
		}
		slices.Sort(message.Errors)
	case *pb.AlarmResponse:
		// As in the errors above, they are in the order of a Go map.
		slices.SortFunc(message.Alarms, func(a, b *pb.AlarmMember) int {
			return cmp.Or(cmp.Compare(a.Alarm, b.Alarm), cmp.Compare(a.MemberID, b.MemberID))
		})
	default:
		levelLeases(message)
	}
}
