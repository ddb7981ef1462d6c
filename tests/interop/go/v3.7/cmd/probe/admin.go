package main

import (
	"fmt"
	"sort"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
)

// admin expects a new server with one member, and asks what operators ask: members, leadership, alarms, downgrades.
func admin(args arguments) error {
	t, err := newTranscript(args)
	if err != nil {
		return err
	}
	defer t.connection.Close()
	t.members()
	t.leadership()
	t.alarms()
	t.downgrades()
	t.metadata()
	return nil
}

// reportMembers prints an answer about members with the members in the order of their URLs, and no ids.
func (t *transcript) reportMembers(heading string, message proto.Message, members []*pb.Member, err error) {
	sort.Slice(members, func(i, j int) bool { return fmt.Sprint(members[i].PeerURLs) < fmt.Sprint(members[j].PeerURLs) })
	for _, member := range members {
		if member.ID == 0 {
			fmt.Println("a member without an id")
		}
		member.ID = 0
		if member.Name != "" {
			member.PeerURLs = nil
		}
	}
	t.report(heading, message, err)
}

func (t *transcript) add(isLearner bool, urls ...string) uint64 {
	ctx, cancel := requestContext()
	defer cancel()
	answer, err := t.cluster.MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: urls, IsLearner: isLearner})
	id := answer.GetMember().GetID()
	if id != 0 {
		answer.Member.ID = 0
	}
	t.reportMembers(fmt.Sprintf("member add %q, learner %t", urls, isLearner), answer, answer.GetMembers(), err)
	return id
}

func (t *transcript) update(name string, id uint64, urls ...string) {
	ctx, cancel := requestContext()
	defer cancel()
	answer, err := t.cluster.MemberUpdate(ctx, &pb.MemberUpdateRequest{ID: id, PeerURLs: urls})
	t.reportMembers(fmt.Sprintf("member update %s %q", name, urls), answer, answer.GetMembers(), err)
}

func (t *transcript) promote(name string, id uint64) {
	ctx, cancel := requestContext()
	defer cancel()
	answer, err := t.cluster.MemberPromote(ctx, &pb.MemberPromoteRequest{ID: id})
	t.reportMembers("member promote "+name, answer, answer.GetMembers(), err)
}

func (t *transcript) removeMember(name string, id uint64) {
	ctx, cancel := requestContext()
	defer cancel()
	answer, err := t.cluster.MemberRemove(ctx, &pb.MemberRemoveRequest{ID: id})
	t.reportMembers("member remove "+name, answer, answer.GetMembers(), err)
}

// own is the id of the member that answers.
func (t *transcript) own() uint64 {
	ctx, cancel := requestContext()
	defer cancel()
	answer, err := t.upkeep.Status(ctx, &pb.StatusRequest{})
	if err != nil {
		return 0
	}
	return answer.Header.MemberId
}

func (t *transcript) members() {
	own := t.own()
	for _, urls := range [][]string{
		{}, {""}, {"foo"}, {"http://127.0.0.1"}, {"http://127.0.0.1:1/path"}, {"ftp://127.0.0.1:1"}, {"http://a:1", "x"},
	} {
		t.add(true, urls...)
	}
	t.update("itself", own, "foo", "bar")
	t.update("itself", own)
	t.update("itself", own, "http://127.0.0.1:9")
	learner := t.add(true, " http://127.0.0.1:2", "HTTP://127.0.0.1:1")
	t.add(true, "http://127.0.0.1:3")
	t.add(true, "http://127.0.0.1:9", "http://127.0.0.1:1")
	t.add(false, "http://127.0.0.1:1")
	t.promote("the learner", learner)
	t.promote("the voter", own)
	t.promote("nobody", 99)
	t.update("nobody", 99, "http://127.0.0.1:4")
	t.update("the learner", learner, "http://127.0.0.1:6", "http://127.0.0.1:5")
	t.update("the learner", learner, "http://127.0.0.1:9")
	t.removeMember("nobody", 99)
	t.removeMember("the last voter", own)
	t.removeMember("the learner", learner)
	t.removeMember("the learner", learner)
	t.update("who is gone", learner, "http://127.0.0.1:4")
	t.promote("who is gone", learner)
}

func (t *transcript) leadership() {
	ctx, cancel := requestContext()
	defer cancel()
	answer, err := t.upkeep.MoveLeader(ctx, &pb.MoveLeaderRequest{TargetID: t.own()})
	t.report("move leader to itself", answer, err)
	answer, err = t.upkeep.MoveLeader(ctx, &pb.MoveLeaderRequest{TargetID: 99})
	t.report("move leader to nobody", answer, err)
	learner := t.add(true, "http://127.0.0.1:1")
	answer, err = t.upkeep.MoveLeader(ctx, &pb.MoveLeaderRequest{TargetID: learner})
	t.report("move leader to a learner", answer, err)
	t.removeMember("the learner", learner)
}

func (t *transcript) alarm(action pb.AlarmRequest_AlarmAction, member uint64, kind pb.AlarmType) {
	ctx, cancel := requestContext()
	defer cancel()
	answer, err := t.upkeep.Alarm(ctx, &pb.AlarmRequest{Action: action, MemberID: member, Alarm: kind})
	// etcd lists them in the order of a Go map.
	alarms := answer.GetAlarms()
	sort.Slice(alarms, func(i, j int) bool { return alarms[i].Alarm < alarms[j].Alarm })
	t.report(fmt.Sprintf("alarm %s %d %s", action, member, kind), answer, err)
}

func (t *transcript) alarms() {
	const get, activate, deactivate = pb.AlarmRequest_GET, pb.AlarmRequest_ACTIVATE, pb.AlarmRequest_DEACTIVATE
	t.alarm(get, 0, pb.AlarmType_NONE)
	t.alarm(activate, 7, pb.AlarmType_NONE)
	t.alarm(activate, 7, pb.AlarmType_NOSPACE)
	t.alarm(activate, 7, pb.AlarmType_NOSPACE)
	t.put("with an alarm for want of space", &pb.PutRequest{Key: []byte("a"), Value: []byte("1")})
	t.remove("with an alarm for want of space", &pb.DeleteRangeRequest{Key: []byte("a")})
	t.txn("that only deletes, with the alarm", &pb.TxnRequest{Success: []*pb.RequestOp{opDelete("a", "")}})
	t.txn("that would put, with the alarm", &pb.TxnRequest{
		Success: []*pb.RequestOp{opDelete("a", "")}, Failure: []*pb.RequestOp{opPut("a", "1")},
	})
	t.get("with an alarm for want of space", &pb.RangeRequest{Key: []byte("a")})
	t.alarm(activate, 7, pb.AlarmType_CORRUPT)
	t.alarm(get, 0, pb.AlarmType_CORRUPT)
	t.alarm(get, 9, pb.AlarmType_NONE)
	t.status("with alarms")
	t.alarm(deactivate, 7, pb.AlarmType_NOSPACE)
	t.put("with an alarm for corruption", &pb.PutRequest{Key: []byte("a"), Value: []byte("1")})
	t.remove("with an alarm for corruption", &pb.DeleteRangeRequest{Key: []byte("a")})
	t.get("with an alarm for corruption", &pb.RangeRequest{Key: []byte("a")})
	t.compact(1, false)
	t.alarm(deactivate, 0, pb.AlarmType_CORRUPT)
	t.alarm(deactivate, 7, pb.AlarmType_CORRUPT)
	t.alarm(get, 0, pb.AlarmType_NONE)
	t.put("without an alarm", &pb.PutRequest{Key: []byte("a"), Value: []byte("1")})
}

func (t *transcript) status(heading string) {
	ctx, cancel := requestContext()
	defer cancel()
	answer, err := t.upkeep.Status(ctx, &pb.StatusRequest{})
	if err == nil {
		for index, text := range answer.Errors {
			// Go's protobuf library puts one or two spaces between fields, depending on a hash of the binary.
			answer.Errors[index] = strings.ReplaceAll(text, "  ", " ")
		}
		// Alarms come in no order.
		sort.Strings(answer.Errors)
		answer = &pb.StatusResponse{Errors: answer.Errors, DowngradeInfo: answer.DowngradeInfo, IsLearner: answer.IsLearner}
	}
	t.report("status "+heading, answer, err)
}

func (t *transcript) downgrade(action pb.DowngradeRequest_DowngradeAction, version string) {
	ctx, cancel := requestContext()
	defer cancel()
	answer, err := t.upkeep.Downgrade(ctx, &pb.DowngradeRequest{Action: action, Version: version})
	t.report(fmt.Sprintf("downgrade %s %q", action, version), answer, err)
}

func (t *transcript) downgrades() {
	const validate, enable, end = pb.DowngradeRequest_VALIDATE, pb.DowngradeRequest_ENABLE, pb.DowngradeRequest_CANCEL
	for _, version := range []string{"", "3", "v3.6", "x", "3.6.1.1", "3.5", "3.7", "3.8", "2.6", "3.6", "3.6.0", "3.6.5"} {
		t.downgrade(validate, version)
	}
	t.downgrade(enable, "3.5")
	t.downgrade(end, "")
	t.downgrade(enable, "3.6.3")
	t.downgrade(enable, "3.6")
	t.downgrade(enable, "3.5")
	t.downgrade(validate, "3.6")
	t.status("during a downgrade")
	t.downgrade(end, "")
	t.downgrade(end, "3.6")
	t.downgrade(9, "3.6")
	t.status("after a downgrade")
}

func (t *transcript) metadata() {
	for _, pairs := range [][]string{
		{"hasleader", "true"}, {"hasleader", "false"}, {"client-api-version", "3.7"}, {"token", "nonsense"},
	} {
		ctx, cancel := requestContext()
		answer, err := t.kv.Range(metadata.AppendToOutgoingContext(ctx, pairs...), &pb.RangeRequest{Key: []byte("a")})
		t.report(fmt.Sprintf("range with %q", pairs), answer, err)
		cancel()
	}
	for _, service := range []string{"", "no.such"} {
		ctx, cancel := requestContext()
		var answer *grpc_health_v1.HealthCheckResponse
		stream, err := t.health.Watch(ctx, &grpc_health_v1.HealthCheckRequest{Service: service})
		if err == nil {
			answer, err = stream.Recv()
		}
		t.report(fmt.Sprintf("watch of the health of %q", service), answer, err)
		cancel()
	}
}
