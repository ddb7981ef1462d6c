package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// isSame compares two answers as bytes. If they differ, the exemptions must explain all of it.
func (e exchange) isSame(state *state) (bool, error) {
	if e.ours.equals(e.theirs) {
		return true, nil
	}
	if e.call.method == kvRangeStream {
		return e.isSameInOnePiece()
	}
	if e.ours.code != e.theirs.code || e.ours.text != e.theirs.text || len(e.ours.messages) != 1 || len(e.theirs.messages) != 1 {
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
	if proto.Equal(ours[0], theirs[0]) {
		return false, nil // only the encoding differs, which nothing excuses
	}
	normalize(e.call.request, ours[0], theirs[0], state)
	return proto.Equal(ours[0], theirs[0]), nil
}

// largeChunkBytes is twice the smallest --max-request-bytes of a script.
const largeChunkBytes = 6000

func (e exchange) isSameInOnePiece() (bool, error) {
	ours, err := e.ours.inOnePiece()
	if err != nil {
		return false, fmt.Errorf("our answer to %s: %w", e.call, err)
	}
	theirs, err := e.theirs.inOnePiece()
	if err != nil {
		return false, fmt.Errorf("Go's answer to %s: %w", e.call, err)
	}
	isLarge := len(theirs.messages[0]) > largeChunkBytes || e.call.request.(*pb.RangeRequest).Limit < 0
	return largeChunks.applies(isLarge) && ours.equals(theirs), nil
}

// normalize removes the exempt differences from two responses.
func normalize(request, ours, theirs proto.Message, state *state) {
	switch ours := ours.(type) {
	case *pb.RangeResponse:
		sortTies.applies(true)
		levelTies(request.(*pb.RangeRequest), ours)
		levelTies(request.(*pb.RangeRequest), theirs.(*pb.RangeResponse))
	case *pb.TxnResponse:
		sortTies.applies(true)
		levelTiesOfTxn(request.(*pb.TxnRequest), ours)
		levelTiesOfTxn(request.(*pb.TxnRequest), theirs.(*pb.TxnResponse))
	case *pb.StatusResponse:
		normalizeStatus(ours, theirs.(*pb.StatusResponse))
	case *pb.AlarmResponse:
		sortBoth(ours.Alarms, theirs.(*pb.AlarmResponse).Alarms, func(a, b *pb.AlarmMember) int {
			return cmp.Or(cmp.Compare(a.Alarm, b.Alarm), cmp.Compare(a.MemberID, b.MemberID))
		})
	case *pb.LeaseTimeToLiveResponse:
		normalizeTimeToLive(ours, theirs.(*pb.LeaseTimeToLiveResponse), state)
	case *pb.LeaseLeasesResponse:
		normalizeLeases(ours, theirs.(*pb.LeaseLeasesResponse), state)
	}
}

func normalizeStatus(ours, theirs *pb.StatusResponse) {
	if fileSizes.applies(0 < ours.DbSizeInUse && ours.DbSizeInUse <= ours.DbSize) {
		ours.DbSize, ours.DbSizeInUse = theirs.DbSize, theirs.DbSizeInUse
	}
	isPlausible := uint64(ours.GetHeader().GetRevision()) < ours.RaftAppliedIndex && ours.RaftAppliedIndex <= ours.RaftIndex
	if raftIndexes.applies(isPlausible && (ours.RaftIndex != theirs.RaftIndex || ours.RaftAppliedIndex != theirs.RaftAppliedIndex)) {
		ours.RaftIndex, ours.RaftAppliedIndex = theirs.RaftIndex, theirs.RaftAppliedIndex
	}
	for _, texts := range [][]string{ours.Errors, theirs.Errors} {
		for index, text := range texts {
			if textSpacing.applies(strings.Contains(text, "  ")) {
				texts[index] = strings.ReplaceAll(text, "  ", " ")
			}
		}
	}
	sortBoth(ours.Errors, theirs.Errors, strings.Compare)
}

// sortBoth is for lists that Go takes from a map.
func sortBoth[T any](ours, theirs []T, compare func(a, b T) int) {
	if mapOrder.applies(slices.CompareFunc(ours, theirs, compare) != 0) {
		slices.SortFunc(ours, compare)
		slices.SortFunc(theirs, compare)
	}
}
