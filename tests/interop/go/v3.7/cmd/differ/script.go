package main

import (
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
)

// readsPerStep is how many reads a script has in flight at once.
const readsPerStep = 32

// script is a sequence of steps that follows from its seed.
type script struct{ seed uint64 }

// serverFlags are for both servers. Small limits are met more often.
func (s script) serverFlags() []string {
	var flags []string
	for bit, flag := range []string{"--max-txn-ops=9", "--max-request-bytes=3000", "--snapshot-count=500"} {
		if s.seed>>bit&1 == 1 {
			flags = append(flags, flag)
		}
	}
	return flags
}

func (s script) begin() *state {
	return &state{
		revision: 1, longestKey: 1 + int(s.seed%5),
		unhashable: map[int64]bool{}, uncompactable: map[int64]bool{}, expiries: map[int64]int64{},
		mayBeRenewed: map[int64]bool{},
	}
}

// step is the same for the same number and state.
func (s script) step(number uint64, state *state) step {
	d := newDice(s.seed, number, state)
	switch draw := d.IntN(1000); {
	case draw < 8:
		return d.pastWatches()
	case draw < 20:
		return d.liveWatch()
	case draw < 30:
		return d.burst()
	case draw < 120:
		calls := make(reads, readsPerStep)
		for index := range calls {
			calls[index] = d.read()
		}
		return calls
	default:
		return write{d.write()}
	}
}

func (d *dice) write() call {
	if len(d.state.alarms) > 0 && d.oneIn(10) {
		one := d.state.alarms[d.IntN(len(d.state.alarms))]
		return call{maintenanceAlarm, alarmRequest(pb.AlarmRequest_DEACTIVATE, one)}
	}
	switch draw := d.IntN(1000); {
	case draw < 30:
		return d.leaseWrite()
	case draw < 50:
		return d.seatWrite()
	case draw < 450:
		return call{kvPut, d.putRequest()}
	case draw < 900:
		return call{kvTxn, d.survivableTxn()}
	case draw < 980:
		return call{kvDelete, d.deleteRequest()}
	case draw < 985:
		return d.clusterWrite()
	case draw < 997:
		return call{kvCompact, &pb.CompactionRequest{Revision: d.revisionExcept(d.state.uncompactable, fatalCompaction), Physical: d.oneIn(2)}}
	default:
		action := pb.AlarmRequest_AlarmAction(1 + d.IntN(2))
		return call{maintenanceAlarm, alarmRequest(action, alarm{uint64(d.IntN(3)), d.enum(3)})}
	}
}

func (d *dice) revisionExcept(excluded map[int64]bool, reason *exemption) int64 {
	for {
		if revision := d.revision(); !reason.applies(excluded[revision]) {
			return revision
		}
	}
}

func alarmRequest(action pb.AlarmRequest_AlarmAction, alarm alarm) *pb.AlarmRequest {
	return &pb.AlarmRequest{Action: action, MemberID: alarm.member, Alarm: pb.AlarmType(alarm.kind)}
}

func (d *dice) read() call {
	switch draw := d.IntN(100); {
	case draw < 76:
		return call{kvRange, d.rangeRequest()}
	case draw < 82:
		return call{kvRangeStream, d.streamRequest()}
	case draw < 85:
		return d.leaseRead()
	case draw < 92:
		request := &pb.TxnRequest{Compare: []*pb.Compare{d.compare()}}
		for range d.IntN(3) {
			inner := &pb.RequestOp_RequestRange{RequestRange: d.rangeRequest()}
			request.Success = append(request.Success, &pb.RequestOp{Request: inner})
		}
		return call{kvTxn, request}
	case draw < 95:
		return call{maintenanceHashKV, &pb.HashKVRequest{Revision: d.revisionExcept(d.state.unhashable, compactedHash)}}
	case draw < 97:
		return call{maintenanceStatus, &pb.StatusRequest{}}
	case draw < 98:
		return call{clusterMemberList, &pb.MemberListRequest{Linearizable: d.oneIn(2)}}
	default:
		return call{maintenanceAlarm, &pb.AlarmRequest{Alarm: pb.AlarmType(d.enum(3))}}
	}
}

// learn takes from the answer to a write what the next steps build on.
func (s *state) learn(write exchange) error {
	s.mayBeRenewed[sessionLease(write.call.request)] = true
	if write.theirs.code != codes.OK {
		return nil
	}
	answers, err := write.theirs.decoded(write.call.method)
	if err != nil {
		return err
	}
	s.revision = answers[0].(interface{ GetHeader() *pb.ResponseHeader }).GetHeader().GetRevision()
	switch request := write.call.request.(type) {
	case *pb.CompactionRequest:
		s.compacted = request.Revision
		s.unhashable[request.Revision] = !request.Physical || request.Revision == 0
	case *pb.TxnRequest:
		if hasOverlookedDuplicate(request) {
			s.uncompactable[s.revision] = true
		}
	case *pb.LeaseGrantRequest:
		s.expiries[request.ID] = time.Now().Unix() + request.TTL
		delete(s.mayBeRenewed, request.ID)
	case *pb.AlarmRequest:
		s.learnAlarms(request, answers[0].(*pb.AlarmResponse))
	}
	return nil
}

func (s *state) learnAlarms(request *pb.AlarmRequest, answer *pb.AlarmResponse) {
	for _, changed := range answer.Alarms {
		kept := s.alarms[:0]
		for _, known := range s.alarms {
			if known != (alarm{changed.MemberID, int32(changed.Alarm)}) {
				kept = append(kept, known)
			}
		}
		s.alarms = kept
		if request.Action == pb.AlarmRequest_ACTIVATE {
			s.alarms = append(s.alarms, alarm{changed.MemberID, int32(changed.Alarm)})
		}
	}
}
